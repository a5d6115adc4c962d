"""A client for Ceph's monitors, built on the host's librados bindings.

The bindings are installed for the system Python, so requests run in a small subprocess. This takes
a fifth of the time of the `ceph` CLI, and the key is passed on stdin, where other users cannot read
it.
"""

from __future__ import annotations

import errno
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from bob.errors import BobError, DeadlinePassed, Temporary
from bob.machine.programs import attempt

PYTHON = "/usr/bin/python3"
ADMIN = "client.admin"
CONNECT_SECONDS = 5
ANSWER_SECONDS = 15.0
NO_ANSWER = 3  # exit code of `_PROGRAM`
LOST_CURE = "Check which monitor hosts are down: bob status"

# Responses may be binary, hence latin-1.
_PROGRAM = f"""
import json, sys
import rados
asked = json.load(sys.stdin)
try:
    cluster = rados.Rados(name=asked["name"], conf=asked["conf"])
    cluster.connect(timeout={CONNECT_SECONDS})
    answers = []
    if pool := asked.get("images"):
        import rbd
        answers = rbd.RBD().list(cluster.open_ioctx(pool))
    if pool := asked.get("objects"):
        answers = next(cluster.open_ioctx(pool).list_objects(), None) is not None
    for command, data, manager, may_fail in asked["commands"]:
        ask = cluster.mgr_command if manager else cluster.mon_command
        words = json.dumps(command)
        code, out, said = ask(words, data.encode("latin-1"), timeout={CONNECT_SECONDS})
        if code == -{errno.ETIMEDOUT} and not manager:  # no refusal: it may still take effect
            raise rados.Error(command["prefix"] + " timed out")
        answers.append([0 if may_fail else code, out.decode("latin-1"), said])
        if answers[-1][0]:
            break
except rados.Error as error:
    print(error, file=sys.stderr)
    sys.exit({NO_ANSWER})
json.dump(answers, sys.stdout)
sys.stdout.flush()
import os
os._exit(0)  # what the library does at its end takes longer than all the rest
"""


class Silent(Temporary):
    """The monitors are unreachable or have no quorum."""


class CephRefused(BobError):
    """Ceph rejected a command. `code` is an errno value."""

    def __init__(self, message: str, code: int) -> None:
        super().__init__(message)
        self.code = code


@dataclass(frozen=True)
class Ask:
    """A Ceph command: its prefix (such as "osd new"), arguments and input.

    `manager` sends it to the manager instead of a monitor. With `may_fail`, an error is ignored and
    the following commands still run.
    """

    prefix: str
    args: Mapping[str, Any] = field(default_factory=dict)
    data: str = field(default="", repr=False)
    manager: bool = False
    may_fail: bool = False


@dataclass(frozen=True)
class Ceph:
    """A client for one Ceph cluster. `mons` has the format of `mon_host` in ceph.conf."""

    mons: str
    key: str = field(repr=False)
    name: str = ADMIN

    def ask(self, *commands: Ask) -> tuple[str, ...]:
        """Run the commands in order and return their output.

        Stops at the first failure. Raises `Silent` or `CephRefused`.
        """
        asked = [
            [
                {"format": "json", **each.args, "prefix": each.prefix},
                each.data,
                each.manager,
                each.may_fail,
            ]
            for each in commands
        ]
        answers = self._run(len(commands), commands=asked)
        code, _, said = answers[-1]
        if code:
            what = commands[len(answers) - 1].prefix
            raise CephRefused(f"Ceph refused `{what}`: {said or f'error {-code}'}", -code)
        return tuple(out for _, out, _ in answers)

    def get(self, prefix: str, **args: Any) -> Any:
        """Run one command and return its parsed JSON output."""
        return json.loads(self.ask(Ask(prefix, args))[0])

    def images(self, pool: str) -> list[str]:
        """List the RBD images in a pool. Raises `Silent`."""
        return list(self._run(1, commands=[], images=pool))

    def has_objects(self, pool: str) -> bool:
        """Return whether a pool holds anything, as its OSDs say. Raises `Silent`."""
        return bool(self._run(1, commands=[], objects=pool))

    def _run(self, answers: int, **asked: Any) -> Any:
        conf = {
            "mon_host": self.mons,
            "key": self.key,
            "rados_mon_op_timeout": str(CONNECT_SECONDS),
            "log_to_stderr": "false",
        }
        text = json.dumps({"name": self.name, "conf": conf, **asked})
        seconds = CONNECT_SECONDS + ANSWER_SECONDS * answers
        try:
            ended = attempt(PYTHON, "-c", _PROGRAM, text=text, seconds=seconds)
        except DeadlinePassed:
            raise Silent("Ceph is not responding", cure=LOST_CURE) from None
        if ended.code:
            said = (ended.errors.strip().splitlines() or ["no reason given"])[-1]
            raise Silent(f"Ceph is not responding: {said}", cure=LOST_CURE)
        return json.loads(ended.output)
