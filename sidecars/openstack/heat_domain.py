"""Creates the domain for Heat's stack users, as heat.conf names it. Idempotent."""

from __future__ import annotations

import time
from typing import Any

from sidecars.openstack.login import configuration, connect
from sidecars.runtime import log

WAIT_SECONDS, RETRY_SECONDS = 240, 2  # Keystone and Heat's user in it may not be ready yet
ROLE = "heat_stack_user"  # for the users that Heat creates


def ensure_domain(keystone: Any, name: str, admin: str, password: str) -> None:
    """Ensure that the domain, its admin user with this password, and the stack user role exist."""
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
    """Create the domain, retrying until Keystone accepts Heat's login."""
    found = configuration("heat")
    wanted = [
        found["DEFAULT"][key]
        for key in ("stack_user_domain_name", "stack_domain_admin", "stack_domain_admin_password")
    ]
    deadline = time.monotonic() + WAIT_SECONDS
    while True:
        try:
            ensure_domain(connect(found["keystone_authtoken"]).identity, *wanted)
        except Exception as error:  # any error may mean that Keystone is still starting
            if time.monotonic() > deadline:
                raise
            log.LOG.warning("retrying in %s s: %s", RETRY_SECONDS, error)
            time.sleep(RETRY_SECONDS)
        else:
            return


if __name__ == "__main__":
    log.start()
    main()
