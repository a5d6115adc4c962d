"""Local users, and the clouds.yaml files that they are handed."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from bob.cloud.connection import light_client
from bob.cloud.defaults import Cloud
from bob.errors import UsageError
from bob.identity import accounts, departments, grants, roster
from bob.identity.accounts import Actor
from bob.identity.roles import Role
from bob.projects import clouds_file, naming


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


is_service, check_name = naming.is_service, naming.check_user


def home(cloud: Cloud, role: Role, project: str, department: str) -> Any:
    """Return the project to log in to, for a role that is wider than one. Raises `UsageError`."""
    if project or bool(department) != (role is Role.DEPARTMENT_ADMIN):
        wanted = (
            "only --department" if role is Role.DEPARTMENT_ADMIN else "no --project or --department"
        )
        raise UsageError(f"the role {role} takes {wanted}")
    if not department:
        return naming.find(cloud, "project", "admin", naming.DEFAULT)
    for each in cloud.identity.projects(
        domain_id=departments.find(light_client(cloud), department)["id"]
    ):
        return each
    raise UsageError(f"{department} has no project", cure="bob project add NAME --department NAME")


def add(
    cloud: Cloud,
    name: str,
    project: Any,
    handout: Handout,
    role: Role = Role.MEMBER,
    email: str = "",
) -> bool:
    """Give a user a role in a project; return whether the user is new and got a clouds.yaml."""
    keystone, domain = cloud.identity, naming.DEFAULT  # Horizon does not ask for a domain
    user = known = naming.lookup(cloud, keystone.users(), name, domain)
    if not known:
        handout.check()
        with handout.password(name, domain, project) as password:
            user = keystone.create_user(
                name=name, password=password, domain_id=domain, default_project_id=project.id
            )
    if email:
        keystone.update_user(user.id, email=email)
    scope = {Role.ADMIN: "", Role.AUDITOR: "", Role.DEPARTMENT_ADMIN: project.domain_id}
    grant = grants.Grant(Actor(user.id, name), role, scope.get(role, project.id))
    grants.add(light_client(cloud), grant)
    return not known


def reset_password(cloud: Cloud, user: Any, handout: Handout) -> int:
    """Set a new password and write a clouds.yaml; return how many credentials that revoked."""
    projects = list(cloud.identity.user_projects(user))
    if not projects:
        raise UsageError(f"{user.name} is in no project", cure="bob user add NAME --project NAME")
    project = max(projects, key=lambda each: each.id == user.default_project_id)
    handout.check()
    with handout.password(user.name, user.domain_id, project) as password:
        cloud.identity.update_user(user.id, password=password)
    return accounts.revoke_credentials(light_client(cloud), Actor(user.id, user.name))


def remove(cloud: Cloud, user: Any) -> None:
    """Delete a user and their keypairs. VMs belong to the project and are kept."""
    accounts.remove(light_client(cloud), Actor(user.id, user.name))


def rows(cloud: Cloud) -> list[dict[str, Any]]:
    """List the users, with the projects of the local ones, excluding OpenStack's service users."""
    projects = cloud.identity.user_projects
    return [
        asdict(user) | {"projects": sorted(e.name for e in projects(user.id)) if user.local else []}
        for user in roster.read(light_client(cloud)).users
    ]
