"""Creates the domain for Heat's stack users, as heat.conf names it. Idempotent."""

from __future__ import annotations

import time
from typing import Any

from sidecars.openstack.login import configuration, connect
from sidecars.runtime import log

WAIT_SECONDS, RETRY_SECONDS = 240, 2  # Keystone, and Heat's own user there, may be new, too
ROLE = "heat_stack_user"  # of the users that Heat makes


def ensure_domain(keystone: Any, name: str, admin: str, password: str) -> None:
    """The domain, its administrator with this password, and the role of its users."""
    domain = keystone.find_domain(name) or keystone.create_domain(
        name=name, description="Users and projects of stacks"
    )
    user = keystone.find_user(admin, domain_id=domain.id)
    if user:
        keystone.update_user(user, password=password)
    else:
        user = keystone.create_user(name=admin, password=password, domain_id=domain.id)
    keystone.assign_domain_role_to_user(domain, user, keystone.find_role("admin"))
    if not keystone.find_role(ROLE):
        keystone.create_role(name=ROLE)


def main() -> None:
    """As soon as Keystone lets the service in."""
    found = configuration("heat")
    wanted = [
        found["DEFAULT"][key]
        for key in ("stack_user_domain_name", "stack_domain_admin", "stack_domain_admin_password")
    ]
    deadline = time.monotonic() + WAIT_SECONDS
    while True:
        try:
            ensure_domain(connect(found["keystone_authtoken"]).identity, *wanted)
        except Exception as error:  # whatever it is: Keystone may still be starting
            if time.monotonic() > deadline:
                raise
            log.LOG.warning("retrying in %s s: %s", RETRY_SECONDS, error)
            time.sleep(RETRY_SECONDS)
        else:
            return


if __name__ == "__main__":
    log.start()
    main()
