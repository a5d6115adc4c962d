"""A sandbox with the operator's side of it: runs `bob` as an operator would, in a private state."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol, TypeVar
from unittest.mock import patch

import yaml

from bob.clients.ssh import Login
from bob.commands._status import look
from bob.errors import BobError, DeadlinePassed, Temporary
from bob.sandbox.equipment import Equipment
from bob.sandbox.record import Sandbox
from bob.waiting import wait_for

DEGRADED = 9
LATER = (3, 5)  # exit codes: a raft whose leader died has none yet; another operation is at it
LONG = 300.0  # seconds; generous, since machines that run these tests are slow and shared

T = TypeVar("T")


class Factory(Protocol):
    """Brings up a sandbox from a word for its name and a number of hosts."""

    def __call__(self, word: str, nodes: int, equipment: Equipment | None = None) -> Sandbox: ...


def login(sandbox: Sandbox, node: str = "n1", **changed: Any) -> Login:
    """How Bob reaches a host of a sandbox; `changed` are fields that a test wants otherwise."""
    values: dict[str, Any] = {
        "name": node,
        "address": sandbox.node(node).addresses["mgmt"],
        "key": sandbox.layout.ssh_key,
        "pins": sandbox.layout.known_hosts,
        "strict": True,
    }
    return Login(**(values | changed))


def await_true(
    condition: Callable[[], T | None], *, what: str, deadline: float, interval: float = 0.1
) -> T:
    """As `wait_for`, for what only a cluster or a BMC can tell: they may be late for a moment."""
    missed: list[Temporary] = []

    def asked() -> T | None:
        missed.clear()
        try:
            return condition()
        except Temporary as error:  # a cluster without a leader, among others
            missed.append(error)
            return None

    try:
        return wait_for(asked, what=what, deadline=deadline, interval=interval)
    except DeadlinePassed as passed:
        raise passed from next(iter(missed), None)


def await_none(
    look: Callable[[], list[str]], what: str, deadline: float, interval: float = 1.0
) -> None:
    """Look until nothing is left; an `AssertionError` tells what is after `deadline` seconds.

    A cluster that cannot be asked is asked again, and what it answered last is told. A long wait
    polls less often: the cluster needs the CPUs.
    """
    left: list[str] = []

    def none() -> bool:
        try:
            left[:] = look()
        except BobError as error:
            left[:] = [str(error)]
        return not left

    try:
        wait_for(none, what=what, deadline=deadline, interval=interval, longest=5.0)
    except DeadlinePassed:
        raise AssertionError(f"{what}, after {deadline:.0f} s: {'; '.join(left)}") from None


def power(sandbox: Sandbox, nodes: Iterable[str], action: str) -> None:
    """Switch hosts "on" or "off" at their BMCs, and wait until both say that it is so.

    A BMC that has not noticed yet that its host is off takes no order to switch it on.
    """
    names, on = list(nodes), action == "on"

    def reached() -> bool:
        late = [name for name in names if sandbox.bmc(name).is_on() != on]
        with ThreadPoolExecutor() as pool:  # at one moment: who sees it tells one from several
            list(pool.map(lambda name: sandbox.bmc(name).power(action), late))
        return not late and all((sandbox.power(name) != "off") == on for name in names)

    await_true(reached, what=f"{', '.join(names)} {action}", deadline=LONG, interval=0.2)


@dataclass(frozen=True)
class Lab:
    """Emulated hosts and a folder that stands for the operator's home."""

    sandbox: Sandbox
    state: Path

    @property
    def inventory(self) -> Path:
        """The inventory of the hosts."""
        return self.sandbox.layout.inventory

    @property
    def key(self) -> Path:
        """The operator's SSH key for the hosts."""
        return self.sandbox.layout.ssh_key

    @property
    def folder(self) -> Path:
        """What the operator keeps of the cluster."""
        return self.state / "clusters" / self.sandbox.name

    @property
    def environment(self) -> dict[str, str]:
        """The environment of the operator's commands."""
        return {**os.environ, "BOB_STATE": str(self.state), "COLUMNS": "160"}

    def command(self, *words: str) -> list[str]:
        """The argv of a bob command."""
        return [sys.executable, "-m", "bob", *words]

    def bob(
        self, *words: str, code: int = 0, seconds: float = LONG
    ) -> subprocess.CompletedProcess[str]:
        """Run `bob WORDS…` and expect this exit code."""
        result = subprocess.run(
            self.command(*words), capture_output=True, text=True, env=self.environment,
            stdin=subprocess.DEVNULL, timeout=seconds,
        )  # fmt: skip
        assert result.returncode == code, f"{words}: {result.returncode}\n{result.stderr}"
        return result

    def patiently(self, *words: str, code: int = 0) -> str:
        """What a command says once nothing that passes by itself keeps it from beginning."""

        def tried() -> subprocess.CompletedProcess[str] | None:
            result = subprocess.run(
                self.command(*words), capture_output=True, text=True, env=self.environment,
                stdin=subprocess.DEVNULL, timeout=2 * LONG,
            )  # fmt: skip
            return None if result.returncode in LATER else result

        done = await_true(tried, what=" ".join(words), deadline=2 * LONG, interval=1.0)
        assert done.returncode == code, done.stderr
        return done.stderr

    def trust_this_machine(self) -> None:
        """Have the inventory open the internal ports to the tests."""
        known = yaml.safe_load(self.inventory.read_text())
        known["firewall"] = {"trusted": [self.sandbox.layout.machine_address]}
        self.inventory.write_text(yaml.safe_dump(known, sort_keys=False))

    def init(self, *words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        """Run `bob init` on the sandbox's inventory."""
        return self.bob("init", "-f", str(self.inventory), "--yes", *words, code=code)

    def status(self, code: int | None = None) -> dict[str, Any]:
        """What `bob status -o json` says.

        Without an exit code to demand it is asked in this process: many tests wait for what it
        says, and starting a command costs more than the answer.
        """
        if code is None:
            with patch.dict(os.environ, {"BOB_STATE": str(self.state)}):
                return look(self.sandbox.name).as_json()
        words = ("status", "-o", "json", "--cluster", self.sandbox.name)
        found: dict[str, Any] = json.loads(self.bob(*words, code=code).stdout)
        assert found["healthy"] == (code == 0)
        return found

    def sound(self, also: Callable[[], list[str]] = list, deadline: float = LONG) -> dict[str, Any]:
        """What `bob status -o json` says once nothing is wrong.

        Autopilot judges a server anew every two seconds: one look proves no lasting fault. `also`
        names what else is still to wait for. An `AssertionError` tells what was wrong to the end,
        and what the robot did about it.
        """
        found: dict[str, Any] = {}

        def wrong() -> list[str]:
            found.update(self.status())
            left = [*found["reasons"], *also()]
            return [*left, f"the robot: {found['robot']['sentence']}"] if left else []

        await_none(wrong, "the cluster is not healthy", deadline, interval=0.5)
        return found

    def healthy(self) -> bool:
        """True when the cluster has nothing to complain about."""
        return bool(self.status()["healthy"])

    def await_missed(self, node: str) -> None:
        """Wait until no network finds the node alive: until then commands take it for busy."""

        def missed() -> bool:
            (found,) = (each for each in self.status()["nodes"] if each["name"] == node)
            return "alive" not in found["networks"].values()

        await_true(missed, what=f"{node} missed", deadline=LONG, interval=1.0)

    def await_names(self, node: str) -> None:
        """Wait until a host resolves names of Consul: a service has none while it starts."""
        look = "getent hosts nomad.service.consul"
        await_true(
            lambda: "nomad.service.consul" in self.on(node, look, check=False),
            what=f"names of Consul on {node}", deadline=LONG,
        )  # fmt: skip

    def on(self, node: str, script: str, *, check: bool = True) -> str:
        """Output of a shell script on a host, run as root."""
        return self.run(node, ["sh", "-c", script], check=check)

    def run(self, node: str, argv: Sequence[str], *, check: bool = True) -> str:
        """Output of a command on a host."""
        result = subprocess.run(
            self.sandbox.ssh_command(node, list(argv)), capture_output=True, text=True,
            stdin=subprocess.DEVNULL, timeout=LONG,
        )  # fmt: skip
        assert not check or result.returncode == 0, f"{node}: {argv}: {result.stderr}"
        return result.stdout
