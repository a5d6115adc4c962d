"""Shuts the site down from a server when the UPS runs low.

Set NUT's SHUTDOWNCMD to:
    /opt/bob/bin/bob-agent --part bob.power [SECONDS FOR THE GUESTS]

If the robot does not pick up the request, this host shuts down its own guests and powers off.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path

from bob.clients.consul import Consul
from bob.errors import BobError, Permanent, ScopeHeld
from bob.machine.programs import attempt
from bob.operations.kind import submit
from bob.operations.record import ConsulStore, Request, State, StepState
from bob.power.host import HOLD, HOLD_FILE, STOP_COMPUTE, later
from bob.power.operations.shutdown import KIND, SCOPE, PowerOff
from bob.provision.agent_config import CONFIG_FILE, AgentConfig
from bob.provision.agents import LOOPBACK, consul_agent
from bob.state.cluster_records import ClusterRecords
from bob.state.view import ClusterView
from bob.waiting import wait_for
from inventory import NetworkName
from sidecars.compute import guests
from sidecars.compute.units import HOME

GRACE_SECONDS, TAKE_UP_SECONDS, REST_SECONDS = 120, 20.0, 180
# Allows for hosts starting this at different times, and for stopping nova-compute.
SKEW_SECONDS = 45


def request(grace: int) -> None:
    """Submit the shutdown and wait for the robot to start it. Raises `BobError` on failure."""
    config, mgmt = AgentConfig.load(Path(CONFIG_FILE)), NetworkName.MGMT
    if not config.robot:
        raise Permanent("only a server can shut the site down")
    address = f"http://{LOOPBACK}:{consul_agent(mgmt).http_port}"
    consul = Consul(address, config.robot[mgmt].get_secret_value())
    store, view = ConsulStore(consul), ClusterView(0.0, ClusterRecords(consul).cluster(), {})
    with suppress(ScopeHeld):  # another server was first
        submit(
            store, Request(KIND.name, config.cluster, {"grace": grace}), view, f"UPS@{config.node}"
        )

    def taken_up() -> bool:
        running = [o for o in store.unfinished() if SCOPE in o.scopes and o.state is State.RUNNING]
        return any(each.step(PowerOff.name).state is not StepState.DONE for each in running)

    wait_for(taken_up, what="the robot", deadline=TAKE_UP_SECONDS, interval=0.3)


def stop_own_guests(grace: int) -> None:
    """Shut down this host's guests. nova-compute stops first, so Nova restarts them on boot."""
    if Path(HOME).exists():
        Path(HOLD_FILE).parent.mkdir(parents=True, exist_ok=True)
        Path(HOLD_FILE).write_bytes(HOLD)
        for words in (("daemon-reload",), STOP_COMPUTE):
            attempt("systemctl", *words, seconds=30.0)
        guests.shut_down(grace)


def main() -> None:
    """Request a site shutdown, and schedule this host's power-off as a fallback.

    The timer also covers a robot that fails midway. Without the robot, the host stays on for the
    whole grace period, because the guests of other hosts need its Ceph daemons.
    """
    grace = int(sys.argv[1]) if sys.argv[1:] and sys.argv[1].isdecimal() else GRACE_SECONDS
    alone = True
    try:
        request(grace)
        alone = False
    except BobError as error:
        sys.stderr.write(f"powering off only this host: {error}\n")
    finally:
        attempt(*later("poweroff", grace + (SKEW_SECONDS if alone else REST_SECONDS)), seconds=30.0)
    if alone:
        stop_own_guests(grace)


if __name__ == "__main__":
    main()
