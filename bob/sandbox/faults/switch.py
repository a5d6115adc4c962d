"""Frame filtering and link state on the sandbox's switch.

Frames are dropped by nftables rules instead of bridge port states. Two faults on one port therefore
do not undo each other, and one pair of hosts can be partitioned independently of other pairs. (The
bridge's `isolated` flag separates all ports that have it.)

When a port goes through a delay relay (see wire.py), the bridge sees the relay's interface name.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import Any

from bob.errors import UsageError
from bob.machine import programs
from bob.sandbox.layout import NETWORKS
from bob.sandbox.record import Sandbox

_SECONDS = 30.0  # a command takes about 5 ms, or a second under load


def run(sandbox: Sandbox, command: Sequence[str], text: str = "") -> str:
    """Run a command in the switch's network namespace, `text` on its stdin; return its stdout."""
    return programs.run(
        *enter(sandbox),
        *command,
        text=text,
        seconds=_SECONDS,
        cure=f"See what is left of the sandbox: bob sandbox status --name {sandbox.name}",
    )


def enter(sandbox: Sandbox) -> list[str]:
    """Return an argv prefix that enters the switch's namespace but keeps the machine's /sys."""
    namespace = Path("/run/netns") / sandbox.layout.netns
    if not namespace.exists():
        raise UsageError(
            f"sandbox {sandbox.name!r} is not up", cure=f"bob sandbox up --name {sandbox.name}"
        )
    return ["nsenter", f"--net={namespace}", "--"]


# ---- frames


def from_host(sandbox: Sandbox, node: str, network: str) -> str:
    """Return an nft match for frames from the host."""
    return f"iifname {_names(sandbox, node, network)}"


def to_host(sandbox: Sandbox, node: str, network: str) -> str:
    """Return an nft match for frames to the host."""
    return f"oifname {_names(sandbox, node, network)}"


def table_name(fault_id: str) -> str:
    """Return the name of a fault's nft table."""
    return f"fault_{fault_id.replace(':', '_')}"


def filter_frames(
    sandbox: Sandbox,
    fault_id: str,
    *,
    entering: Iterable[str] = (),
    forwarded: Iterable[str] = (),
    leaving: Iterable[str] = (),
) -> None:
    """Replace the fault's table of rules for frames that enter, pass or leave the bridges."""
    name = table_name(fault_id)
    chains = {
        "prerouting": list(entering),
        "forward": list(forwarded),
        "postrouting": list(leaving),
    }
    text = [f"add table bridge {name}", f"delete table bridge {name}", f"table bridge {name} {{"]
    for hook, rules in chains.items():
        if rules:
            text += [f"chain {hook} {{", _hook(hook), *rules, "}"]
    run(sandbox, ["nft", "-f", "-"], "\n".join([*text, "}", ""]))


def pass_frames(sandbox: Sandbox, fault_id: str) -> None:
    """Delete the fault's table of bridge rules, if there is one."""
    _delete_table(sandbox, "bridge", fault_id)


def drop_address(sandbox: Sandbox, fault_id: str, address: str) -> None:
    """Drop all IP packets to one of the switch's own addresses, such as a BMC's."""
    rule = f"ip daddr {address} drop"
    text = f"table ip {table_name(fault_id)} {{\nchain input {{\n{_hook('input')}\n{rule}\n}}\n}}\n"
    run(sandbox, ["nft", "-f", "-"], text)


def pass_address(sandbox: Sandbox, fault_id: str) -> None:
    """Delete the fault's table of IP rules, if there is one."""
    _delete_table(sandbox, "ip", fault_id)


# ---- link


def set_carriers(sandbox: Sandbox, off: Collection[str]) -> None:
    """Set the ports in `off` down, so their hosts lose carrier, and all other host ports up."""
    state = {link["ifname"]: "UP" in link["flags"] for link in _links(sandbox)}
    ports = (node.port(network) for node in sandbox.nodes for network in NETWORKS)
    changes = [
        f"link set dev {port} {'down' if port in off else 'up'}"
        for port in ports
        if port in state and state[port] == (port in off)
    ]
    if changes:
        batch(sandbox, changes)


def masters(sandbox: Sandbox) -> dict[str, str]:
    """Map each interface in the switch's namespace to its bridge, or "" if it has none."""
    return {link["ifname"]: link.get("master", "") for link in _links(sandbox)}


def batch(sandbox: Sandbox, lines: Sequence[str]) -> None:
    """Run several `ip` commands in one batch, stopping at the first failure."""
    run(sandbox, ["ip", "-batch", "-"], "\n".join([*lines, ""]))


def wire_ends(port: str) -> tuple[str, str]:
    """Return the names of a relay's veth pair: (bridge end, relay end)."""
    return f"{port}-w", f"{port}-x"


def _hook(name: str) -> str:
    return f"type filter hook {name} priority 0"


def _delete_table(sandbox: Sandbox, family: str, fault_id: str) -> None:
    table = f"table {family} {table_name(fault_id)}"
    run(sandbox, ["nft", "-f", "-"], f"add {table}\ndelete {table}\n")  # `add` makes it idempotent


def _names(sandbox: Sandbox, node: str, network: str) -> str:
    port = sandbox.node(node).port(network)
    return f'{{ "{port}", "{wire_ends(port)[0]}" }}'


def _links(sandbox: Sandbox) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(run(sandbox, ["ip", "-json", "link", "show"]))
    return found
