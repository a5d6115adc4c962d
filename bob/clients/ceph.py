"""Ceph's monitors, asked from this host by the library of its own packages.

The library belongs to the Python of the host, so a small program there asks. It takes a fifth of
the time of the command `ceph`, and gets its key where nobody else can read it.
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
NO_ANSWER = 3  # exit code of the program
LOST_CURE = "Check which monitor hosts are down: bob status"

# Answers may be binary.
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
    """No majority of the monitors answers."""


class CephRefused(BobError):
    """Ceph did not do what it was asked for. `code` is a number of errno."""

    def __init__(self, message: str, code: int) -> None:
        super().__init__(message)
        self.code = code


@dataclass(frozen=True)
class Ask:
    """One command: its words ("osd new"), arguments and input.

    Some are for the `manager`. One that `may_fail` answers all the same, and those after it, too.
    """

    prefix: str
    args: Mapping[str, Any] = field(default_factory=dict)
    data: str = field(default="", repr=False)
    manager: bool = False
    may_fail: bool = False


@dataclass(frozen=True)
class Ceph:
    """One cluster. `mons` as ceph.conf has them in `mon_host`."""

    mons: str
    key: str = field(repr=False)
    name: str = ADMIN

    def ask(self, *commands: Ask) -> tuple[str, ...]:
        """The answers, as long as each command succeeds. Raises `Silent` and `CephRefused`."""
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
        """The answer to one question, as JSON values."""
        return json.loads(self.ask(Ask(prefix, args))[0])

    def images(self, pool: str) -> list[str]:
        """The names of the RBD images in a pool. Raises `Silent`."""
        return list(self._run(1, commands=[], images=pool))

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
