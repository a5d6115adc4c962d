"""Runs upstream's Kubernetes conformance tests: `make conformance`."""

import argparse
import json
import os
import pickle
import re
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from bob import paths
from bob.images import store
from bob.project_services.k8s import building
from bob.sandbox import registry
from bob.sandbox.cgroups import Hierarchies
from bob.toolchain.kubernetes import SANDBOX
from tests.interop.k8s import suite
from tests.interop.k8s.cluster import REGISTRY, Cluster
from tests.lab.k8s.shop import clients

VERSION = os.environ.get("K8S_VERSION", SANDBOX)  # of the cluster; the suite is always SANDBOX's
CGROUP, REPORTS = (
    f"bob-conformance-{VERSION}",
    paths.cache_dir() / f"k8s-conformance/reports-{VERSION}",
)
PROCESSES = 12  # most tests mainly wait


def results():
    """Return the latest result of each conformance test, by its name."""
    found = {}
    for file in sorted(REPORTS.glob("*.json")):
        for each in json.loads(file.read_text())[0]["SpecReports"]:
            name = " ".join([*(each["ContainerHierarchyTexts"] or ()), each["LeafNodeText"]])
            if "[Conformance]" in name and (name not in found or each["NumAttempts"]):
                found[name] = each["State"], each.get("Failure", {}).get("Message", "")
    return found


def test(work, only, layers, disk):
    (cluster := Cluster(work)).start(
        layers, disk, lambda name: Hierarchies.of_this_process().make(f"{CGROUP}/{name}")
    )
    cluster.await_workers()
    suite.push_images(REGISTRY, work / "images", layers, cluster.disk / "usr/bin/catatonit")
    passed = (name for name, (state, _) in results().items() if state == "passed")
    subprocess.run([
        suite.programs() / "ginkgo", f"--procs={PROCESSES}", "--timeout=3h", "--no-color",
        "--silence-skips", "--label-filter=Conformance", f"--focus={only or '.'}",
        *(f"--skip={re.escape(each)}$" for each in passed), f"--output-dir={REPORTS}",
        f"--json-report={len([*REPORTS.iterdir()]):03}.json", suite.programs() / "e2e.test", "--",
        f"--kubeconfig={cluster.kubeconfig}", f"--kubectl-path={clients()}/kubectl",
        "--provider=skeleton", "--disable-log-dump",
    ], env={"PATH": "/usr/bin", "HOME": str(work)})  # fmt: skip


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("only", nargs="?", default="", help="a regular expression")
    parser.add_argument("--resume", action="store_true", help="skip the tests that have passed")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    if (options := parser.parse_args()).inside:
        built = pickle.loads((options.inside / "images.pickle").read_bytes())
        return test(options.inside, options.only, *built)
    control, disk = building.build(VERSION, print, os.environ.get("K8S_MIRROR", ""))
    for fetch in (suite.tools, suite.programs, clients, lambda: registry.ensure(print)):
        fetch()  # the namespace has no route out
    if not options.resume:
        shutil.rmtree(REPORTS, ignore_errors=True)
    REPORTS.mkdir(exist_ok=True)
    with TemporaryDirectory(dir=REPORTS.parent) as work:
        built = store.built(control.chain(control.top)), disk
        Path(work, "images.pickle").write_bytes(pickle.dumps(built))
        isolated = "unshare", "--net", "--mount-proc", "--pid", "--kill-child", sys.executable
        try:
            subprocess.run(
                [*isolated, "-m", __package__, f"--inside={work}", options.only], check=True
            )
        finally:
            Hierarchies.of_this_process().kill(CGROUP)
            Hierarchies.of_this_process().remove(CGROUP)
    found = {name: each for name, each in results().items() if re.search(options.only, name)}
    for name, (state, reason) in sorted(found.items()):
        if state != "passed":
            print(f"{state}: {name}: {reason[:300]}")
    counts = Counter(state for state, _ in found.values())
    print(", ".join(f"{count} {state}" for state, count in counts.most_common()), f"({REPORTS})")
    return {*counts} != {"passed"}


if __name__ == "__main__":
    sys.exit(main())
