"""Users. They get the role `member`: `admin` in any project is admin of the whole cloud."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bob.cloud.defaults import Cloud
from bob.errors import UsageError
from bob.projects import clouds_file, naming
from bob.services.catalogue import own_catalogue


@dataclass(frozen=True)
class Handout:
    """Where a new login is written. `admin` are the variables of the operator's own."""

    file: Path
    cluster: str
    admin: Mapping[str, str]

    def check(self) -> None:
        """Raises `UsageError`: it never replaces a file."""
        if os.path.lexists(self.file) or not os.access(self.file.parent, os.W_OK):
            raise UsageError(
                f"{self.file} exists, or its directory is not writable",
                cure="Choose another --file.",
            )

    @contextmanager
    def password(self, user: str, domain: str, project: Any) -> Iterator[str]:
        """A new one, which is in the file before Keystone gets it."""
        password = secrets.token_hex(12)
        variables = {
            **self.admin,
            "OS_USERNAME": user,
            "OS_PASSWORD": password,
            "OS_USER_DOMAIN_ID": domain,
            "OS_PROJECT_NAME": project.name,
            "OS_PROJECT_DOMAIN_ID": project.domain_id,
        }
        self.file.touch(0o600, exist_ok=False)
        try:
            self.file.write_text(clouds_file.text(self.cluster, variables))
            yield password
        except BaseException:
            self.file.unlink()
            raise


def is_service(name: str) -> bool:
    """Also of a service that is not deployed yet: it would take the user over."""
    catalogue = own_catalogue()
    parameters = (
        p for each in catalogue.names() for p in catalogue.service(each).parameters.values()
    )
    return any(name.lower() == each.shared_with.get("keystone") for each in parameters)


def check_name(name: str) -> None:
    """Raises `UsageError`."""
    naming.check("user", name, reserved=name.lower() == "admin" or is_service(name))


def add(cloud: Cloud, name: str, project: Any, handout: Handout) -> bool:
    """Make the user a member; whether it is a new user, who got a file."""
    keystone, domain = cloud.identity, naming.DEFAULT  # Horizon asks for none
    user = known = naming.lookup(cloud, keystone.users(), name, domain)
    if not known:
        handout.check()
        with handout.password(name, domain, project) as password:
            user = keystone.create_user(
                name=name, password=password, domain_id=domain, default_project_id=project.id
            )
    (role,) = keystone.roles(name="member")
    keystone.assign_project_role_to_user(project, user, role)
    return not known


def reset_password(cloud: Cloud, user: Any, handout: Handout) -> None:
    """It ends the user's sessions."""
    projects = list(cloud.identity.user_projects(user))
    if not projects:
        raise UsageError(f"{user.name} is in no project", cure="bob user add NAME --project NAME")
    project = max(projects, key=lambda each: each.id == user.default_project_id)
    handout.check()
    with handout.password(user.name, user.domain_id, project) as password:
        cloud.identity.update_user(user.id, password=password)


def remove(cloud: Cloud, user: Any) -> None:
    """With the keypairs. VMs belong to the project, and stay."""
    for keypair in list(cloud.compute.keypairs(user_id=user.id)):
        cloud.compute.delete_keypair(keypair.name, user_id=user.id)
    cloud.identity.delete_user(user)


def rows(cloud: Cloud) -> list[dict[str, Any]]:
    """All but OpenStack's own."""
    found = cloud.identity.users(domain_id=naming.DEFAULT)
    return [
        {
            "name": user.name,
            "id": user.id,
            "projects": sorted(each.name for each in cloud.identity.user_projects(user)),
        }
        for user in sorted(found, key=lambda each: each.name)
        if not is_service(user.name)
    ]
