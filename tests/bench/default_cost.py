"""The default cloud's deployment time and idle CPU, relative to an earlier commit.

Usage: python -m tests.bench.default_cost [COMMIT]
"""

import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory

import yaml

from bob.sandbox.equipment import Equipment
from tests.bench import idle
from tests.bench.cloud import phases
from tests.lab.clouds import BUILD_SECONDS, of_bare_hosts
from tests.lab.day_two import CLOUD_IMAGES
from tests.lab.harness import Lab
from tests.lab.leaders import repeated
from tests.lab.release import ROOT, Released, share_layers, unpacked
from tests.lab.sandboxes import sandboxes

BASELINE = "b31fa2c5"  # the last commit without network, storage and Kubernetes services
SETTLING_SECONDS, IDLE_SECONDS, GOAL = 60, 120, 1.1
IMAGES = (*CLOUD_IMAGES, "horizon")


@contextmanager
def gauging():
    """Yield the CPU seconds of a fixed task, run every 3 s. A shared machine's speed drifts."""
    samples = []

    def sample():
        began = time.thread_time()
        sum(n * n for n in range(100_000))  # no large allocation: its cost depends on the heap
        samples.append(time.thread_time() - began)

    with repeated(sample, 3.0):
        yield samples


def measure(lab, home):
    """Deploy a cloud with cached images. Return each figure with the gauge's mean meanwhile."""
    lab.bob("images", "push", *IMAGES, "--sandbox", lab.sandbox.name, seconds=BUILD_SECONDS)
    with gauging() as busy:
        seconds = phases(of_bare_hosts(lab, home, "--no-test-vm"))
    time.sleep(SETTLING_SECONDS)
    with gauging() as calm:
        idle.show(used := idle.measure(lab.sandbox, IDLE_SECONDS))
    return {
        "deployment, s": (seconds, mean(busy)),
        "idle CPU, % of a core": (used.total(), mean(calm)),
    }


def share_patches(packages):
    """Give a commit today's patches of OpenStack, so that both clouds have the same images."""
    today, file = (each / "releases/epoxy.yaml" for each in (ROOT, packages))
    recipes = yaml.safe_load(today.read_text())["recipes"]
    content = yaml.safe_load(file.read_text()) | {"recipes": recipes}
    file.write_text(yaml.safe_dump(content, sort_keys=False))


def of_commit(commit):
    with TemporaryDirectory() as home, sandboxes() as bring_up:
        packages = unpacked(Path(home), commit)
        lab = Released(bring_up("before", 3, Equipment()), Path(home, "state"), packages)
        share_layers(lab)
        share_patches(packages)
        return measure(lab, Path(home))


def of_checkout():
    with TemporaryDirectory() as home, sandboxes() as bring_up:
        return measure(Lab(bring_up("now", 3, Equipment()), Path(home, "state")), Path(home))


def main(commit=BASELINE):
    subprocess.run([sys.executable, "-m", "bob", "images", "build", *IMAGES], check=True)
    now, before = of_checkout(), of_commit(commit)
    for name, (figure, gauge) in now.items():
        ratio, drift = figure / before[name][0], gauge / before[name][1]
        print(f"{name}: {before[name][0]:.0f} at {commit}, {figure:.0f} now", end=", ")
        print(f"{ratio:.2f} (goal {GOAL}); the gauge took {drift:.2f} times as long")


if __name__ == "__main__":
    main(*sys.argv[1:])
