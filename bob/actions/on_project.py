"""The base of the actions on a project's services. The CLI and the worker run the same."""

from __future__ import annotations

from abc import abstractmethod
from dataclasses import replace
from typing import Any, ClassVar

from pydantic import Field, SecretStr

from bob.actions.model import Action, Call, Key, Plan, Scene, command
from bob.actions.users import Role
from bob.alerts.model import one_line
from bob.approvals.rules import RequestKind
from bob.identity.roles import MEMBERS
from bob.project_services.tenant import Tenant

FUNCTION = "project-service"
OPTIONS = {"source": "from", "destination": "to", "domain": "host", "on": "network"}


class InProject(Action):
    """`words` is its command, and `positional` the fields that are that command's arguments."""

    roles: ClassVar[tuple[Role, ...]] = MEMBERS
    words: ClassVar[str]
    positional: ClassVar[tuple[str, ...]] = ("name",)
    warning: ClassVar[str] = ""
    spends: ClassVar[bool] = False
    needs: ClassVar[tuple[RequestKind, ...]] = ()
    subject: ClassVar[str] = "network"

    project: Key = Field(description="The project's id.")

    def check_input(self) -> None:
        """Raise `UsageError` for what is wrong whatever the cloud's state."""

    @property
    def scope(self) -> str:
        return f"{self.subject}/{self.project}"

    def _arguments(self) -> list[str]:
        return [str(getattr(self, each)) for each in self.positional]

    def title(self) -> str:
        return f"{self.label}: {one_line(' '.join(self._arguments()), 64)}".removesuffix(": ")

    def line(self, project: str) -> str:
        """Return the command, without any key."""
        given = self.model_dump(exclude={*self.positional}, exclude_defaults=True)
        options = {
            OPTIONS.get(key, key): value if type(self).model_fields[key].repr else "FILE"
            for key, value in (given | {"project": project}).items()
            if not isinstance(value, SecretStr)
        }
        return command(*self.words.split(), *self._arguments(), **options)

    def plan(self, scene: Scene) -> Plan:
        project = scene.project(self.project)
        self.check_input()
        line = self.line(project.full_name)
        return Plan(
            self.title(),
            line,
            None,
            warning=self.warning,
            project=project.id,
            spends=self.spends,
            needs=self.needs,
        )


class OnProject(InProject):
    """An action that the worker carries out."""

    @abstractmethod
    def run(self, tenant: Tenant) -> None:
        """Make the change."""

    def plan(self, scene: Scene) -> Plan:
        plan = super().plan(scene)
        own = self.model_copy(update={"project": plan.project})
        fields: dict[str, Any] = {
            key: value.get_secret_value() if isinstance(value, SecretStr) else value
            for key, value in own
        }
        target, arguments = f"{self.words} {plan.project}", {"words": self.words, "fields": fields}
        work = Call("project", target, own.scope, FUNCTION, arguments, repeatable=False)
        return replace(plan, work=work)
