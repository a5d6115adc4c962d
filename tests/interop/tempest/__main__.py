"""Runs the smoke set and the API tests against a sandbox cloud, and reports each test's outcome.

BOB_TESTS_CLOUD names the sandbox; without it, a cloud is deployed and removed afterwards.
"""

from __future__ import annotations

import argparse
import re
import sys
from itertools import groupby
from pathlib import Path

from tests.interop.tempest import network_services, report, runner, site, storage_services
from tests.lab.clouds import given_or_new, given_or_reduced

OUTPUT = Path("dist/tempest")
API = re.compile(r"tempest\.api\.(identity|image|compute|network|volume)\.")
# The tests that always log in. They boot Debian; all others boot the tiny guest.
LOGIN = re.compile(
    r"tempest\.scenario\.|\.test_(add_remove_fixed_ip|rebuild_volume_backed_server)\["
)
# These need a project network with a router; all others share the external network.
ROUTED = re.compile(r"\.compute\..*(FloatingIPsAssociation|_dissociate_floating_ip\[)")


def is_core(test: str) -> bool:
    return test.startswith("tempest.") and bool(API.match(test) or report.SMOKE.search(test))


def needs(test: str) -> tuple[bool, bool]:
    """A guest login, and a router."""
    return bool(LOGIN.search(test)), bool(LOGIN.search(test) or ROUTED.search(test))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("only", nargs="?", default="", help="a regular expression of test names")
    parser.add_argument("--resume", action="store_true", help="keep earlier passes and skips")
    parser.add_argument("--workers", type=int, default=4)
    parser.add_argument("--hosts", type=int, default=3, help="of a new cloud")
    parser.add_argument("--network-services", action="store_true", help="run the plugins' tests")
    parser.add_argument("--storage-services", action="store_true", help="Swift and tiers")
    options = parser.parse_args()

    OUTPUT.mkdir(mode=0o700, parents=True, exist_ok=True)
    results = OUTPUT / "results.jsonl"
    if not options.resume:
        results.unlink(missing_ok=True)
    tempest = runner.Tempest.install(OUTPUT)
    wanted = network_services.TESTS.match if options.network_services else is_core
    wanted = storage_services.TESTS.match if options.storage_services else wanted
    tests = list(filter(wanted, tempest.tests()))
    tests = [test for test in tests if re.search(options.only, test)]
    todo = [each.test for each in report.outcomes(tests, results) if each.unexplained]
    if todo and options.network_services:
        with (
            given_or_reduced("tempest", "--network-services") as cloud,
            site.prepared(cloud) as settings,
        ):
            chosen = network_services.settings(cloud, tempest.venv, settings(False, False))
            tempest.run(todo, chosen, results, options.workers, cloud.lab.sandbox.layout.netns)
    elif todo and options.storage_services:
        with (
            given_or_reduced("tempest", "--storage-services") as cloud,
            site.prepared(cloud) as settings,
            storage_services.settings(cloud, settings(False, False)) as chosen,
        ):
            tempest.run(todo, chosen, results, options.workers)
    elif todo:
        with given_or_new("tempest", options.hosts) as cloud, site.prepared(cloud) as settings:
            for needed, part in groupby(sorted(todo, key=needs), needs):
                tempest.run(list(part), settings(*needed), results, options.workers)
    outcomes = report.outcomes(tests, results)
    (OUTPUT / "report.txt").write_text(report.details(outcomes))
    print(f"{report.summary(outcomes)}\nEvery skip and failure: {OUTPUT / 'report.txt'}")
    return any(each.unexplained for each in outcomes)


if __name__ == "__main__":
    sys.exit(main())
