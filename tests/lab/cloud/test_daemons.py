"""Every daemon that Bob runs is killed, and frozen. Each must heal, or be reported and alerted.

The daemons are found on the hosts, so a new service is covered once the cloud has it. Run with -s
for the table.
"""

import json
import re
import signal
import time
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from itertools import zip_longest

import pytest

from bob.alerts.findings import DISTURBED_SECONDS
from bob.errors import BobError, DeadlinePassed
from bob.sandbox.faults import processes
from bob.services.catalogue import own_catalogue
from bob.waiting import wait_for
from tests.lab import daemons
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.everyday import run
from tests.lab.harness import LONG
from tests.lab.monitored import forget_alerts, receiving

pytestmark = [
    pytest.mark.services, pytest.mark.alone, pytest.mark.full,
    pytest.mark.timeout(4 * BUILD_SECONDS), pytest.mark.usefixtures("network_services"),
]  # fmt: skip
# One of these going down hides the others on its host, or restarts them.
ALONE = ("containerd", "docker", "nomad", "consul-mgmt", "healthcheck", "bob-agent", "computeha")
APART = ("ovsdb-server", "libvirtd", "consul-tenant", "ceph-mon")
SIGNALS = {"killed": signal.SIGKILL, "frozen": signal.SIGSTOP}


@dataclass
class Case:
    daemon: daemons.Daemon
    node: object
    victims: list
    named: float = 0.0
    alerted: bool = False
    healed: float = 0.0

    @property
    def passed(self):
        return bool(self.healed or (self.named and self.alerted))

    def is_named_in(self, text):
        return bool(re.search(rf"\b{re.escape(self.daemon.name.partition('@')[0])}\b", text))

    def row(self, fault):
        named = f"{self.named:.0f} s" if self.named else "-"
        outcome = f"{self.healed:.0f} s" if self.healed else "alert" if self.passed else "NOTHING"
        return f"| {self.daemon} | {fault} | {named} | {outcome} |"


def survey(cloud):
    """Each daemon with the last host that runs it."""
    nodes = cloud.lab.sandbox.nodes
    found = {daemon: node for node in nodes for daemon in daemons.on(node)}
    return dict(
        sorted({d: n for d, n in found.items() if "@" not in d.name or n == nodes[-1]}.items())
    )


def rounds(group, found):
    """Daemons that fail together, and cannot be blamed for each other."""
    units = [each for each in found if not each.task and each.name not in ALONE]
    if group == "host":
        apart = [each for each in units if each.name.startswith(APART)]
        return [apart, [each for each in units if each not in apart]]
    if group == "core":
        return [[daemons.Daemon(name)] for name in ALONE if daemons.Daemon(name) in found]
    jobs = defaultdict(list)
    for each in found:
        if each.task and is_openstack(each.name) == (group == "openstack"):
            jobs[each.name].append(each)
    return [[each for each in one if each] for one in zip_longest(*jobs.values())]


def is_openstack(job):
    return any(each.name == "keystone" for each in own_catalogue().in_order(job))


def findings(cloud):
    shown = json.loads(run(cloud, "doctor", "-o", "json").stdout or '{"findings": []}')
    bad = (each for each in shown["findings"] if each["level"] in ("warning", "critical"))
    return {f"{each['place']}: {each['subject']}: {each['what']}" for each in bad}


def running(node):
    try:
        return daemons.on(node)
    except BobError:  # its watchdog has reset the host
        return {}


def observe(cloud, hook, cases, before):
    began = time.monotonic()

    def all_passed():
        said = "\n".join(findings(cloud) - before)
        alerts = "\n".join(f"{call.body['title']} {call.body['message']}" for call in hook.calls)
        hosts = {node.name: running(node) for node in cloud.lab.sandbox.nodes}
        for case in cases:
            now = {each.pid for each in hosts[case.node.name].get(case.daemon, ())}
            if now and not now & {each.pid for each in case.victims}:
                case.healed = case.healed or time.monotonic() - began
            if not case.healed and case.is_named_in(said):
                case.named = case.named or time.monotonic() - began
            case.alerted |= case.is_named_in(alerts)
        return all(each.passed for each in cases)

    with suppress(DeadlinePassed):  # the test names those that have not passed
        wait_for(all_passed, what="recovery", deadline=DISTURBED_SECONDS + LONG, interval=3)


@pytest.mark.parametrize("group", ["host", "infrastructure", "openstack", "core"])
@pytest.mark.parametrize("fault", SIGNALS)
def test_every_daemon_heals_or_is_reported(cloud, group, fault):
    failed = []
    with receiving(cloud) as (hook, _):
        batches = rounds(group, survey(cloud))
        assert all(batches)
        for batch in batches:
            nodes, before = survey(cloud), findings(cloud)
            cases = [Case(each, nodes[each], daemons.on(nodes[each])[each]) for each in batch]
            forget_alerts(cloud)
            hook.calls.clear()
            victims = [process for each in cases for process in each.victims]
            processes.send(victims, SIGNALS[fault])
            try:
                observe(cloud, hook, cases, before)
            finally:
                for case in cases:
                    left = running(case.node).get(case.daemon, ())
                    processes.send([each for each in left if each.state == "T"], signal.SIGCONT)
            print(*(each.row(fault) for each in cases), sep="\n", flush=True)
            failed += [str(each.daemon) for each in cases if not each.passed]
            cloud.lab.sound(deadline=3 * LONG)
    assert not failed
