"""For a UPS: shuts the site down from a server. It is NUT's SHUTDOWNCMD.

    /opt/bob/bin/bob-agent --part bob.power [SECONDS FOR THE GUESTS]

If the robot does not take the request up, this host powers itself off.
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
from bob.power.host import later
from bob.power.operations.shutdown import KIND, SCOPE, PowerOff
from bob.provision.agent_config import CONFIG_FILE, AgentConfig
from bob.provision.agents import LOOPBACK, consul_agent
from bob.state.cluster_records import ClusterRecords
from bob.state.view import ClusterView
from bob.waiting import wait_for
from inventory import NetworkName

GRACE_SECONDS, TAKE_UP_SECONDS, REST_SECONDS = 120, 20.0, 180


def request(grace: int) -> None:
    """Returns once the robot works on it. Raises a `BobError` otherwise."""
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


def main() -> None:
    """The timer also covers a robot that fails later."""
    grace = int(sys.argv[1]) if sys.argv[1:] and sys.argv[1].isdecimal() else GRACE_SECONDS
    delay = 1
    try:
        request(grace)
        delay = grace + REST_SECONDS
    except BobError as error:
        sys.stderr.write(f"powering off only this host: {error}\n")
    finally:
        attempt(*later("poweroff", delay), seconds=30.0)


if __name__ == "__main__":
    main()
