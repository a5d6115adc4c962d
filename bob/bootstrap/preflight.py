"""Check every host before changing any of them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from bob.bootstrap.context import InitContext, Look
from bob.operations.step import DONE, Probe, Step, needed
from bob.provision import agents, host_report
from bob.provision.host.fitness import (
    Finding,
    judge,
    judge_packages,
    refuse_unfit,
    unreachable,
)
from bob.provision.host.ports import try_ports
from bob.provision.host_report import HostReport, is_ours_to_ask
from bob.state import bmc_accounts as accounts
from bob.waiting import Deadline
from inventory import Cluster


class Preflight(Step[InitContext]):
    """Check that all hosts can become members, and report all failures together."""

    name = "preflight"
    title = "Check the hosts: root, system, clock, ports, disks, names, networks"
    timeout = 60
    attempts = 1

    def probe(self, context: InitContext) -> Probe:
        return DONE if context.reports else needed("the hosts were not checked in this run")

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        found, errors = context.fleet.attempt(host_report.gather)
        findings = [unreachable(name, error) for name, error in errors.items()]
        reached = context.cluster.model_copy(
            update={"nodes": tuple(n for n in context.cluster.nodes if n.name in found)}
        )
        context.standing = tuple(
            name
            for name, report in found.items()
            if report.server and report.claim == context.claim
        )
        ports = {
            node.name: agents.listeners(context.cluster, node, server=node.name in context.servers)
            for node in reached.nodes
        }
        if context.look is None or not context.look.holds(found):
            context.look = self._look(context, found)
        then, lacks, context.offers = context.look.packages
        facts = {n: replace(report, lacks=then[n].lacks) for n, report in found.items()}
        findings += [*lacks, *judge(reached, facts, context.claim, ports)]
        findings += self._bmcs(reached, facts)
        findings += context.look.ports
        context.warnings = [str(finding) for finding in findings if not finding.fatal]
        refuse_unfit(findings)
        context.reports = facts

    @staticmethod
    def _look(context: InitContext, found: Mapping[str, HostReport]) -> Look:
        packages = judge_packages(context.fleet, found, context.claim, context.bundle)
        near = {n: f for n, f in packages[0].items() if is_ours_to_ask(f, context.claim)}
        ports = try_ports(context.fleet, context.cluster, near, context.servers)
        return Look(found, packages, ports)

    @staticmethod
    def _bmcs(cluster: Cluster, facts: Mapping[str, HostReport]) -> list[Finding]:
        """Report unreadable BMC passwords, which compute HA needs.

        For an existing member this is only a warning: its password was supplied earlier.
        """
        reasons = accounts.unreadable(cluster.nodes) if cluster.compute_ha else {}
        return [
            Finding(name, f"its BMC cannot be used: {reason}", accounts.CURE, not facts[name].claim)
            for name, reason in reasons.items()
        ]
