"""Runs the probes on the hosts, by SSH."""

from __future__ import annotations

import json
import secrets
import time
from collections.abc import Mapping, Sequence
from typing import Any

from bob.clients.ssh import Fleet, Host
from bob.errors import BobError, Permanent
from bob.provision.agents import BIN_DIR, BOB_UNIT
from inventory import Cluster

Answers = dict[str, dict[str, Any]]
"""Probe output by host."""
GROUP = 15  # hosts that exchange frames at once, besides the first one
SECONDS, BMC_SECONDS = 120.0, 8.0


def ask(host: Host, probe: str, seconds: float = SECONDS, **arguments: Any) -> dict[str, Any]:
    """Run one probe. Raises `BobError`."""
    order = json.dumps({"probe": probe, **arguments}).encode()
    ran = host.feed(
        f"{BIN_DIR / BOB_UNIT} --part bob.verify", [order], timeout=seconds, check=False
    )
    if ran.code:
        older = "No module named" in ran.stderr
        reason = "it runs an older Bob" if older else ran.stderr.strip().rpartition("\n")[2]
        raise Permanent(
            f"{host.name}: {reason}", cure="bob upgrade" if older else "See: bob doctor"
        )
    return dict(json.loads(ran.stdout))


def hosts(fleet: Fleet, names: Sequence[str]) -> tuple[Answers, dict[str, BobError]]:
    """Run the host probe on each host. Return the output and the errors by host.

    The added `offset` is the minimum by which the host's clock is ahead of ours (negative if
    behind).
    """

    def look(host: Host) -> dict[str, Any]:
        found, sent = ask(host, "host"), time.time()
        its = float(host.run("date +%s.%N").stdout)
        return found | {"offset": its - min(max(its, sent), time.time())}

    return fleet.attempt(look, names)


def networks(
    fleet: Fleet,
    cluster: Cluster,
    names: Sequence[str],
    vlans: Mapping[str, int],
    compute: Mapping[str, Mapping[str, Any]],
) -> list[Answers]:
    """Run the network probe in groups that each include the first host.

    `vlans` maps the VM networks to VLAN ids, with 0 for the flat one. Raises `BobError` if a host
    does not respond.
    """

    def probe(group: Sequence[str]) -> Answers:
        token = secrets.token_hex(8)

        def one(host: Host) -> dict[str, Any]:
            own, addresses = compute.get(host.name, {}), cluster.node(host.name).addresses
            return ask(
                host,
                "networks",
                token=token,
                own=host.name,
                mtu=own.get("mtu", 0),
                peers=[name for name in group if name != host.name],
                addresses={network.value: str(each) for network, each in addresses.items()},
                vlans={name: n or own.get("lan_vlan", 0) for name, n in vlans.items() if own},
            )

        return fleet.each(one, group)

    first, *others = names
    return [probe([first, *others[at : at + GROUP]]) for at in range(0, len(others), GROUP)]


def bmcs(fleet: Fleet, servers: Sequence[str], accounts: Mapping[str, Any]) -> Answers:
    """Query each BMC from every server, because any may have to fence. Raises `BobError`.

    A BMC that has failed is not queried again, since repeated wrong passwords cause a lockout.
    """
    found: Answers = {}
    for server in servers:
        left = {name: each for name, each in accounts.items() if "error" not in found.get(name, ())}
        answers = ask(fleet[server], "bmcs", SECONDS + BMC_SECONDS * len(left), accounts=left)
        found |= {name: each | {"server": server} for name, each in answers.items()}
    return found
