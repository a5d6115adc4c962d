"""The default cloud's deployment time and idle CPU, relative to an earlier commit.

Usage: python -m tests.bench.default_cost [COMMIT]
"""

import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from bob.sandbox.equipment import Equipment
from tests.bench import idle
from tests.bench.cloud import phases
from tests.lab.clouds import BUILD_SECONDS, of_bare_hosts
from tests.lab.day_two import CLOUD_IMAGES
from tests.lab.harness import Lab
from tests.lab.release import Released, share_layers, unpacked
from tests.lab.sandboxes import sandboxes

BASELINE = "b31fa2c5"  # the last commit without network, storage and Kubernetes services
SETTLING_SECONDS, IDLE_SECONDS, GOAL = 60, 120, 1.1
IMAGES = (*CLOUD_IMAGES, "horizon")


def measure(lab, home):
    """Deploy a cloud with cached images, and return its figures."""
    lab.bob("images", "push", *IMAGES, "--sandbox", lab.sandbox.name, seconds=BUILD_SECONDS)
    seconds = phases(of_bare_hosts(lab, home, "--no-test-vm"))
    time.sleep(SETTLING_SECONDS)
    idle.show(used := idle.measure(lab.sandbox, IDLE_SECONDS))
    return {"deployment, s": seconds, "idle CPU, % of a core": used.total()}


def of_commit(commit):
    with TemporaryDirectory() as home, sandboxes() as bring_up:
        packages = unpacked(Path(home), commit)
        lab = Released(bring_up("before", 3, Equipment()), Path(home, "state"), packages)
        share_layers(lab)
        return measure(lab, Path(home))


def of_checkout():
    with TemporaryDirectory() as home, sandboxes() as bring_up:
        return measure(Lab(bring_up("now", 3, Equipment()), Path(home, "state")), Path(home))


def main(commit=BASELINE):
    subprocess.run([sys.executable, "-m", "bob", "images", "build", *IMAGES], check=True)
    before, now = of_commit(commit), of_checkout()
    for name, figure in now.items():
        ratio = f"{figure / before[name]:.2f} (goal {GOAL})"
        print(f"{name}: {before[name]:.0f} at {commit}, {figure:.0f} now, {ratio}")


if __name__ == "__main__":
    main(*sys.argv[1:])
