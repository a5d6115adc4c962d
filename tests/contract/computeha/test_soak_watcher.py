"""The soak test notices a VM that runs twice, but not the paused target of a live migration."""

import subprocess
import threading
from contextlib import ExitStack
from select import select
from subprocess import PIPE
from uuid import uuid4

from bob.waiting import wait_for
from tests.soak import watching

QEMU = "qemu-system-x86_64 -accel tcg -m 16 -nodefaults -display none -name vm,debug-threads=on"


def start(stack, words):
    """Start a QEMU and wait for the end of its setup, during which even paused vCPUs use CPU."""
    argv = [*QEMU.split(), "-qmp", "stdio", "-uuid", *words]
    qemu = stack.enter_context(subprocess.Popen(argv, stdin=PIPE, stdout=PIPE, bufsize=0))
    stack.callback(qemu.kill)
    qemu.stdin.write(b'{"execute": "qmp_capabilities"}\n')  # only its main loop answers
    for _ in ("greeting", "answer"):
        assert select([qemu.stdout], [], [], 60)[0] and qemu.stdout.readline()
    return qemu


def test_only_two_running_copies_count(tmp_path, monkeypatch):
    monkeypatch.setattr(watching, "LIBVIRT_STATES", tmp_path.relative_to("/"))
    doubled, waiting, starting, foreign = (str(uuid4()) for _ in range(4))
    copies = [
        ([doubled], "running"),
        ([doubled], None),  # libvirt has lost track of it
        ([waiting], "running"),
        ([waiting, "-S"], None),
        ([starting], "running"),
        ([starting], "paused"),  # with busy vCPU threads, as during its setup
        ([foreign], None),  # outside the sandbox
    ]
    watcher, over, inside = watching.Watcher(None), threading.Event(), []
    monkeypatch.setattr(watching.idle, "pids", lambda sandbox: inside)
    with ExitStack() as stack:
        for words, state in copies:
            qemu = start(stack, words)
            if foreign not in words:
                inside.append(str(qemu.pid))
            if state:
                status = f"<domstatus state='{state}' reason='unknown' pid='{qemu.pid}'>"
                (tmp_path / f"{qemu.pid}.xml").write_text(status)
        threading.Thread(target=watcher.watch_vms, args=[over]).start()
        stack.callback(over.set)
        wait_for(lambda: len(watcher.twice.get(doubled, ())) >= 3, what="the copies", deadline=60)
    assert {waiting, starting} <= watcher.seen - watcher.twice.keys()
    assert watcher.busy[doubled] > 0
    assert foreign not in watcher.seen
