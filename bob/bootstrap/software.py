"""Install packages, programs and configuration on every host."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from bob.bootstrap.context import InitContext
from bob.bootstrap.servers import NOMAD_CONFIG, start_nomad
from bob.clients.ssh import Host
from bob.operations.step import DONE, Probe, Step, needed
from bob.provision import agents, host_report, install
from bob.provision.host import packages, repository, setup
from bob.provision.host_report import HostReport
from bob.provision.rendering import NodeFile
from bob.waiting import Deadline


class Packages(Step[InitContext]):
    """Install the Debian packages that later steps need, leaving installed ones unchanged."""

    name = "packages"
    title = "Install missing Debian packages"
    timeout = packages.INSTALL_SECONDS

    def probe(self, context: InitContext) -> Probe:
        lacking = [
            f"{name} lacks {', '.join(report.lacks)}"
            for name, report in context.reports.items()
            if report.lacks
        ]
        if bundle := context.bundle:
            indexes = {n: repository.index_for(bundle, r) for n, r in context.reports.items()}
            copied = context.fleet.each(lambda host: repository.has_copy(host, indexes[host.name]))
            lacking += [f"{name} lacks the bundle" for name in copied if not copied[name]]
        return needed("; ".join(lacking)) if lacking else DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        if context.bundle:
            repository.copy(context.fleet, context.reports, context.bundle, context.say)
            deadline = deadline.again()

        def install_them(host: Host) -> HostReport:
            packages.install(host, context.reports[host.name].lacks, context.say, deadline)
            return host_report.gather(host)

        lacking = [name for name, report in context.reports.items() if report.lacks]
        for name, report in context.fleet.each(install_them, lacking).items():
            packages.refuse_incomplete(name, report.lacks)
            if report.lacks:
                context.warnings.append(
                    f"{name}: {', '.join(report.lacks)} was installed, but does not work"
                )
            if report.docker_off:
                context.warnings.append(f"{name}: Docker is not running (journalctl -u docker)")
            context.reports[name] = replace(
                context.reports[name], python=report.python, commands=report.commands, lacks=()
            )


class Binaries(Step[InitContext]):
    """Copy each program to each host once, compressed, and verify it there.

    The Consul and Nomad servers start as soon as their binary has arrived.
    """

    name = "binaries"
    title = "Copy consul, nomad, consul-template and Bob to every host"
    timeout = 3600  # per program; many hosts may share a slow link

    def probe(self, context: InitContext) -> Probe:
        missing = context.fleet.each(
            lambda h: install.missing_programs(h, _programs(context, h.name))
        )
        lacking = [name for name, binaries in missing.items() if binaries]
        return needed(f"missing on {', '.join(lacking)}") if lacking else DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        consul = [agent.unit for agent in agents.consul_agents(context.cluster)]
        starts: dict[str, Callable[[Host], object]] = {
            "consul": lambda host: host.run(install.start_script(consul)),
            "nomad": lambda host: start_nomad(context, host),
        }

        def send(host: Host) -> None:
            programs = _programs(context, host.name)
            for name, start in starts.items():
                setup.send(host, [each for each in programs if each.name == name], deadline)
                if host.name in context.servers:
                    start(host)
            setup.send(host, programs, deadline)

        context.fleet.each(send)


class Configuration(Step[InitContext]):
    """Write configuration, certificates, tokens and units, and restart affected running agents."""

    name = "configuration"
    title = "Write configuration, certificates and units to every host"

    def probe(self, context: InitContext) -> Probe:
        found = context.fleet.each(lambda h: setup.unconfigured(h, wanted(context, h.name)))
        lacking = [name for name, unconfigured in found.items() if unconfigured]
        return needed(f"{', '.join(lacking)} not configured") if lacking else DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        def configure(host: Host) -> tuple[str, ...]:
            return setup.configure(host, wanted(context, host.name), deadline)

        for name, units in context.fleet.each(configure).items():
            # One host at a time, because a running agent may be a voter. The command returns once
            # the agent has rejoined (Type=notify).
            if units:
                context.fleet[name].run(install.restart_script(units), timeout=120)


def wanted(context: InitContext, name: str) -> list[NodeFile]:
    """Return a node's files, except a server's Nomad configuration, which comes in two stages."""
    staged = name in context.servers
    return [f for f in context.files(name) if not (staged and f.path == NOMAD_CONFIG)]


def _programs(context: InitContext, name: str) -> tuple[install.Program, ...]:
    return setup.programs(context.binaries, context.reports[name], context.own_units(name))
