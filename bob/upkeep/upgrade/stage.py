"""Stage new versions next to the running ones on every node, over the operator's SSH login."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence

from bob.clients.ssh import Fleet, Host
from bob.provision import host_report, install
from bob.provision.host import setup
from bob.provision.install import Binary, Program

PROGRAM_SECONDS = 3600.0  # many hosts may share a slow link; a dead one is detected much sooner


def stage(
    fleet: Fleet, binaries: Sequence[Binary], say: Callable[[str], None]
) -> tuple[dict[str, dict[str, str]], Mapping[str, Exception]]:
    """Copy the programs, and this workstation's version of Bob, to every host's program store.

    Returns the staged paths by host and program name, and the errors of unreachable hosts. Running
    programs are not touched. Bob is built for each host's Python version.
    """
    reports, silent = fleet.attempt(host_report.gather)

    def bring(host: Host) -> tuple[Program, ...]:
        wanted = setup.programs(binaries, reports[host.name])
        for program in install.absent_programs(host, wanted):
            say(f"{host.name}: {program.name}")
            install.keep_program(host, program, PROGRAM_SECONDS)
        return wanted

    brought = fleet.each(bring, list(reports))
    places = {
        host: {program.name: program.place for program in programs}
        for host, programs in brought.items()
    }
    return places, silent


def most_common(
    places: Mapping[str, Mapping[str, str]],
) -> tuple[dict[str, str], dict[str, dict[str, str]]]:
    """Split the paths into each program's most common one and the exceptions by host.

    This keeps the operation small enough for one record, even with hundreds of hosts.
    """
    names = dict.fromkeys(name for found in places.values() for name in found)
    common = {
        name: Counter(found[name] for found in places.values()).most_common(1)[0][0]
        for name in names
    }
    others = {
        host: {name: place for name, place in found.items() if place != common[name]}
        for host, found in places.items()
    }
    return common, {host: different for host, different in others.items() if different}
