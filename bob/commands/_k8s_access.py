"""How `bob k8s` reaches clusters: through Consul, or as a member through the console."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import asdict
from typing import Any
from urllib.parse import urlsplit

from bob import console
from bob.commands._actions import build, scene_of
from bob.commands._cloud import connect, spinner
from bob.commands._project_services import project_id
from bob.commands._tables import printable
from bob.errors import Permanent, Temporary, UsageError
from bob.waiting import Deadline, wait_for

Json = dict[str, Any]
TASK_SECONDS, QUIET_SECONDS = 300.0, 1800.0


class Access(ABC):
    """A `user`'s access to one `project` or, with "", the operator's to all."""

    project: str
    user: str

    @abstractmethod
    def clusters(self) -> list[Json]:
        """List the summaries of the clusters."""

    @abstractmethod
    def project_names(self) -> Mapping[str, str]:
        """Return the projects' names by id."""

    @abstractmethod
    def _perform(self, action: str, fields: Json, *, dry_run: bool) -> Json: ...

    @abstractmethod
    def _finish(self, task: str, operation: str) -> None: ...

    def act(self, action: str, *, yes: bool = True, **fields: Any) -> Json:
        """Confirm and perform an action, and wait for its operation."""
        fields["project"] = self.project
        if not yes:
            preview = self._perform(action, fields, dry_run=True)
            console.confirm(
                printable(" ".join([*preview["warnings"], f"{preview['title']}?"])), yes=False
            )
        if (result := self._perform(action, fields, dry_run=False))["operation"]:
            self._finish(result["task"], result["operation"])
        return result

    def wait(self, name: str, what: str, reached: Callable[[Json], object]) -> Json:
        """Wait until a cluster's summary, or {} if there is none, has `reached` a state."""
        deadline, seen = Deadline(QUIET_SECONDS), set[str]()

        def look() -> list[Json]:
            with suppress(Temporary):
                if reached(
                    found := next((e for e in self.clusters() if name in (e["name"], e["id"])), {})
                ):
                    return [found]
                ready = {
                    each["name"] for each in found.get("nodes", ()) if each["state"] == "ready"
                }
                if ready - seen:
                    seen.update(ready)
                    deadline.renew()
                say(
                    "; ".join(
                        [
                            f"waiting for {what}",
                            f"ready workers: {len(ready)}",
                            *found.get("problems", ()),
                        ]
                    )
                )
            return []

        with spinner() as say:
            cure = f"The robot continues. See: bob k8s ls {name}"
            return wait_for(look, what=what, deadline=deadline, interval=1.5, cure=cure)[0]


class Operator(Access):
    """Without a `project`, it takes that of the cluster `name`."""

    def __init__(self, cluster: str | None, project: str, name: str) -> None:
        from bob.project_services.k8s import records

        self._scene, self.user = scene_of(cluster), records.OPERATOR
        self.project = project and self._scene.project(project).id
        if name and not project:
            owners = {
                e.project for e in records.specs(self._scene.consul) if name in (e.name, e.id)
            }
            if len(owners) != 1:
                what = f"{len(owners) or 'no'} projects have a cluster {name!r}"
                raise UsageError(what, cure="See bob k8s ls, and choose with --project.")
            self.project = owners.pop()

    def clusters(self) -> list[Json]:
        from bob.project_services.k8s import listing, records

        return [
            asdict(listing.summary(e)) for e in records.clusters(self._scene.consul, self.project)
        ]

    def project_names(self) -> Mapping[str, str]:
        return {ident: each.full_name for ident, each in self._scene.projects().items()}

    def _perform(self, action: str, fields: Json, *, dry_run: bool) -> Json:
        from bob.actions.performing import perform

        if not self.project:
            raise UsageError(
                "a cluster belongs to a project", cure="Add --project; see bob project ls."
            )
        return asdict(perform(build(action, **fields), self._scene, dry_run=dry_run))

    def _finish(self, task: str, operation: str) -> None:
        from bob.operations import watch

        *_, last = watch.follow(self._scene.consul, operation, Deadline(TASK_SECONDS))
        if error := watch.failure(last.operation):
            raise error


class Member(Access):
    """It logs in with the `variables` of a clouds.yaml."""

    def __init__(self, cluster: str | None, project: str, variables: Mapping[str, str]) -> None:
        from bob.clients.web import Web
        from bob.cloud.connection import token_of
        from bob.provision.agents import WEB_PORT

        with connect(cluster) as session:
            self.project, token = project_id(session, project), token_of(session.cloud)
        user, own = token.document["user"], token.document["project"]
        self.user, self._names = user["id"], {self.project: project or own["name"]}
        if secret := variables.get("OS_APPLICATION_CREDENTIAL_SECRET"):
            login = {"token": f"bob_{token.document['application_credential']['id']}_{secret}"}
        else:
            name = f"{user['domain']['name']}/" * (user["domain"]["id"] != "default") + user["name"]
            login = {
                "user": name,
                "password": variables.get("OS_PASSWORD", ""),
                "project": own["id"],
            }
        host = urlsplit(variables["OS_AUTH_URL"]).hostname
        self._web = Web(f"https://{host}:{WEB_PORT}", token.ca_file, login)

    def clusters(self) -> list[Json]:
        if (found := self._web.ask(f"/kubernetes/{self.project}")["data"]["clusters"]) is None:
            raise Temporary("the console cannot read the clusters", cure="Try again later.")
        return list(found)

    def project_names(self) -> Mapping[str, str]:
        return self._names

    def _perform(self, action: str, fields: Json, *, dry_run: bool) -> Json:
        return dict(self._web.ask(f"/actions/{action}", fields, dry_run=str(dry_run)))

    def _finish(self, task: str, operation: str) -> None:
        def finished() -> Json | None:
            found: Json = self._web.ask(f"/tasks/{task}")["data"]
            return found if found["finished"] else None

        if error := wait_for(finished, what="the robot", deadline=TASK_SECONDS, interval=0.5)[
            "error"
        ]:
            raise Permanent(error)


def access(cluster: str | None, project: str, name: str = "") -> Access:
    """Log in as the operator, or with a member's clouds.yaml."""
    from bob.projects import clouds_file

    variables = clouds_file.chosen(cluster)
    return Member(cluster, project, variables) if variables else Operator(cluster, project, name)
