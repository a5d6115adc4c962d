import subprocess
import sys

CODE = """
import threading
from bob.agent import heap
from bob.daemon.metrics import process

blocks = [b"x" * 2**16 for _ in range(1000)]
blocks, stop = blocks[::-50], threading.Event()
before = next(process()).value
heap.works()["heap"](stop, lambda _: stop.set())
print((before - next(process()).value) / 2**20)
"""


def test_free_pages_between_live_blocks_are_returned():
    assert float(subprocess.check_output([sys.executable, "-c", CODE])) > 50
