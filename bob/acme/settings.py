"""Where the certificate comes from, and when it is renewed."""

from __future__ import annotations

from typing import Any

from bob.clients.consul import Consul
from bob.keys import ROUTINES
from bob.monitoring import documents
from bob.state.routines import Routine

NAME, KIND = "acme", "order-certificate"
LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"


class Acme(Routine):
    """The ACME settings and renewal schedule.

    `ca` holds a private CA's root certificates in PEM. Times are Unix timestamps.
    """

    host: str = ""
    directory: str = LETS_ENCRYPT
    email: str = ""
    ca: str = ""
    renew_at: float = 0.0
    retry_seconds: float = 3600.0
    attempted: float = 0.0

    def order(self) -> dict[str, Any]:
        """Return the parameters of the `order-certificate` operation."""
        return self.model_dump(include={"host", "directory", "email", "ca"})


def forget(management: Consul) -> None:
    """Turn off ACME renewal and clear its finding."""
    management.kv.delete(ROUTINES + NAME)
    documents.report(management, NAME)
