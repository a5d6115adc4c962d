"""An action is a validated input that plans what its CLI command would do."""

from __future__ import annotations

import shlex
from abc import abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Annotated, Any, ClassVar

from pydantic import BaseModel, ConfigDict, Field

from bob.actions.users import Role, User
from bob.census.projects import Project
from bob.census.vms import Vms
from bob.clients.consul import Consul
from bob.operations.record import Request
from bob.state.view import ClusterView

Text = Annotated[str, Field(max_length=255)]
Key = Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$")]


@dataclass(frozen=True)
class Scene:
    """What an action is planned with. The callables raise `BobError` if their source is down."""

    user: User
    consul: Consul
    view: Callable[[], ClusterView]
    vms: Callable[[], Vms]
    projects: Callable[[], Mapping[str, Project]]
    node: str = ""
    """The server whose console asks."""


@dataclass(frozen=True)
class Call:
    """A function of `bob.actions.worker`. Only a `repeatable` one is resumed by a new leader."""

    kind: str
    target: str
    scope: str
    function: str
    arguments: Mapping[str, Any]
    repeatable: bool = True
    grants: str = ""
    """The quota request that is pending again if the call fails."""


@dataclass(frozen=True)
class Plan:
    """`project` and `vm` say who else may see it. `first` runs before `work`, and may refuse it."""

    title: str
    command: str
    work: Request | Call | None = None
    first: Callable[[], object] = lambda: None
    undo: Callable[[], object] = lambda: None
    warning: str = ""
    project: str = ""
    vm: str = ""


class Action(BaseModel):
    """A form shows the fields that have a title. The others name what it is about."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    label: ClassVar[str]
    roles: ClassVar[tuple[Role, ...]] = (Role.ADMIN,)
    destructive: ClassVar[bool] = False

    @abstractmethod
    def plan(self, scene: Scene) -> Plan:
        """Changes nothing. Raises `UsageError`."""


def command(*words: str, **options: object) -> str:
    """A line for a shell, without empty words and unset options."""
    line = ["bob", *filter(None, words)]
    for name, value in options.items():
        if value is not False and value not in (None, ""):
            line += [f"--{name.strip('_').replace('_', '-')}", *[str(value)] * (value is not True)]
    return shlex.join(line)
