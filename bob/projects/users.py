"""Manages users. They get the `member` role, since `admin` in any project is cloud-wide."""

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
    """The clouds.yaml to write for a user. `admin` holds the operator's own login variables."""

    file: Path
    cluster: str
    admin: Mapping[str, str]

    def check(self) -> None:
        """Raise `UsageError` if the file exists or its directory is not writable."""
        if os.path.lexists(self.file) or not os.access(self.file.parent, os.W_OK):
            raise UsageError(
                f"{self.file} exists, or its directory is not writable",
                cure="Choose another --file.",
            )

    @contextmanager
    def password(self, user: str, domain: str, project: Any) -> Iterator[str]:
        """Yield a new password after writing it to `clouds.yaml`; delete the file on failure.

        The password is therefore on disk before Keystone receives it.
        """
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
    """Return whether this is a service's Keystone user name.

    Undeployed services count too, since deploying one would take over the account.
    """
    catalogue = own_catalogue()
    parameters = (
        p for each in catalogue.names() for p in catalogue.service(each).parameters.values()
    )
    return any(name.lower() == each.shared_with.get("keystone") for each in parameters)


def check_name(name: str) -> None:
    """Raise `UsageError` if a user name is invalid or reserved."""
    naming.check("user", name, reserved=name.lower() == "admin" or is_service(name))


def add(cloud: Cloud, name: str, project: Any, handout: Handout) -> bool:
    """Add a user to a project; return whether the user is new and got a clouds.yaml."""
    keystone, domain = cloud.identity, naming.DEFAULT  # Horizon does not ask for a domain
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
    """Set a new password and write a clouds.yaml. This invalidates the user's sessions."""
    projects = list(cloud.identity.user_projects(user))
    if not projects:
        raise UsageError(f"{user.name} is in no project", cure="bob user add NAME --project NAME")
    project = max(projects, key=lambda each: each.id == user.default_project_id)
    handout.check()
    with handout.password(user.name, user.domain_id, project) as password:
        cloud.identity.update_user(user.id, password=password)


def remove(cloud: Cloud, user: Any) -> None:
    """Delete a user and their keypairs. VMs belong to the project and are kept."""
    for keypair in list(cloud.compute.keypairs(user_id=user.id)):
        cloud.compute.delete_keypair(keypair.name, user_id=user.id)
    cloud.identity.delete_user(user)


def rows(cloud: Cloud) -> list[dict[str, Any]]:
    """List the users with their projects, excluding OpenStack's service users."""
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
