"""Waits until hosts are ready: sshd sends its banner, and dockerd responds if installed."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from bob.errors import DeadlinePassed
from bob.sandbox.container import init_pid
from bob.sandbox.layout import NodeLayout
from bob.waiting import Deadline, wait_for

_POLL = 0.05


def wait_until_ready(nodes: Sequence[NodeLayout], seconds: float, *, docker: bool = True) -> None:
    """Wait until every host is ready. Raises `DeadlinePassed` naming those that are not."""
    if not nodes:
        return
    deadline, stop = Deadline(seconds), threading.Event()
    with ThreadPoolExecutor(len(nodes)) as pool:
        try:
            questions = _QUESTIONS if docker else _QUESTIONS[:1]
            wait = partial(_wait_for_one, questions=questions, deadline=deadline, stop=stop)
            results = list(pool.map(wait, nodes))
        finally:
            stop.set()  # on interrupt, stop waiting for the hosts
    if late := [f"{node.name} ({why})" for node, why in zip(nodes, results, strict=True) if why]:
        raise DeadlinePassed(
            f"not ready within {seconds:.0f} s: {', '.join(late)}",
            cure=f"Read {nodes[0].dir.parent}/<host>/console.log and bmc/log next to it.",
        )


def _wait_for_one(
    node: NodeLayout, questions: Sequence[_Question], deadline: Deadline, stop: threading.Event
) -> str:
    """Wait for one host; return the check that timed out, or "" if ready or stopped."""
    for lacking, answers in questions:
        ready = partial(_stopped_or, answers, node, stop)
        try:
            wait_for(ready, what=lacking, deadline=deadline, interval=_POLL)
        except DeadlinePassed:
            return lacking
    return ""


def _stopped_or(
    answers: Callable[[NodeLayout], bool], node: NodeLayout, stop: threading.Event
) -> bool:
    return stop.is_set() or answers(node)


def _ssh_banner(node: NodeLayout) -> bool:
    with contextlib.suppress(OSError):
        address = (node.addresses["mgmt"], 22)
        with socket.create_connection(address, timeout=1) as connection:
            return connection.recv(4) == b"SSH-"
    return False


def _docker_answers(node: NodeLayout) -> bool:
    """Ping dockerd through the host's Docker socket.

    The socket is activated by systemd early in boot, so a request blocks while dockerd starts. This
    avoids rapidly polling a host that is busy booting.
    """
    with contextlib.suppress(OSError, ValueError):
        init = init_pid(int(node.host_pid_file.read_text()))
        path = Path(f"/proc/{init}/root/run/docker.sock")
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(1)
            connection.connect(str(path))
            connection.sendall(b"GET /_ping HTTP/1.0\r\nHost: docker\r\n\r\n")
            return b" 200 " in connection.recv(64)
    return False


_Question = tuple[str, Callable[[NodeLayout], bool]]  # (failure label, readiness check)
_QUESTIONS: tuple[_Question, ...] = (("no ssh", _ssh_banner), ("no docker", _docker_answers))
