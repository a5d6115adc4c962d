"""The soak test notices a VM that runs twice, but not the paused target of a live migration."""

import subprocess
import threading
from contextlib import ExitStack
from uuid import uuid4

from bob.waiting import wait_for
from tests.soak.watching import Watcher

QEMU = "qemu-system-x86_64 -accel tcg -m 16 -nodefaults -display none -name vm,debug-threads=on"


def test_only_two_running_copies_count():
    doubled, migrating = str(uuid4()), str(uuid4())
    watcher, over = Watcher(None), threading.Event()
    with ExitStack() as stack:
        for words in ([doubled], [doubled], [migrating], [migrating, "-S"]):
            stack.callback(
                stack.enter_context(subprocess.Popen([*QEMU.split(), "-uuid", *words])).kill
            )
        threading.Thread(target=watcher.watch_vms, args=[over]).start()
        stack.callback(over.set)
        wait_for(lambda: len(watcher.twice.get(doubled, ())) >= 3, what="the copies", deadline=60)
    assert migrating in watcher.seen
    assert migrating not in watcher.twice
