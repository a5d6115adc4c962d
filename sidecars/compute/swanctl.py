"""Renders strongSwan's configuration for one router's VPNaaS connections. Pure.

Identities and keys are written in hex, so a project's text cannot become a setting.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from ipaddress import ip_address, ip_network
from typing import Any
from uuid import UUID

Json = Mapping[str, Any]
GROUPS = {
    2: "modp1024", 5: "modp1536", 14: "modp2048", 15: "modp3072", 16: "modp4096", 17: "modp6144",
    18: "modp8192", 19: "ecp256", 20: "ecp384", 21: "ecp521", 22: "modp1024s160",
    23: "modp2048s224", 24: "modp2048s256", 25: "ecp192", 26: "ecp224", 27: "ecp224bp",
    28: "ecp256bp", 29: "ecp384bp", 30: "ecp512bp", 31: "curve25519",
}  # fmt: skip
DAEMON = """\
charon-systemd {{
  load = random nonce openssl {esp}kernel-netlink socket-default vici
  threads = 12
  install_routes = {routes}
  retransmit_tries = 3
  journal {{
    default = -1
    ike = 1
  }}
  plugins {{
    vici {{
      socket = unix://{socket}
    }}
  }}
}}
swanctl {{
  load = random
  socket = unix://{socket}
}}
"""


def daemon(socket: str, *, userspace: bool) -> str:
    """Render strongswan.conf. It loads no plugin that runs scripts or fetches anything."""
    routes = "yes" if userspace else "no"
    return DAEMON.format(socket=socket, esp="kernel-libipsec " * userspace, routes=routes)


def identity(text: str) -> str:
    """Encode an address, a mail address or a name. VPNaaS may have put an @ in front."""
    text = text.lstrip("@")
    try:
        return _address(text)
    except ValueError:
        return f'"{"email" if "@" in text else "fqdn"}:#{text.encode().hex()}"'


def _address(text: str) -> str:
    return str(ip_address(ip_address(text).packed))  # without an IPv6 scope, which is free text


def _networks(cidrs: Iterable[str]) -> str:
    found = (ip_network(each, strict=False) for each in cidrs)
    return ",".join(f"{_address(str(each[0]))}/{each.prefixlen}" for each in found)


def _proposal(policy: Json, protocol: str) -> str:
    cipher, integrity = (
        re.sub("[^a-z0-9]", "", policy[f"{each}_algorithm"]) for each in ("encryption", "auth")
    )
    parts = [integrity] if protocol == "ah" else [cipher, integrity]
    if protocol != "ah" and "cm" in cipher:  # GCM and CCM authenticate by themselves
        parts = [cipher, f"prf{integrity}"] if protocol == "ike" else [cipher]
    return "-".join((*parts, GROUPS[int(policy["pfs"].removeprefix("group"))]))


def children(link: Json) -> dict[str, tuple[list[str], list[str]]]:
    """Return the local and remote subnets of each child SA. IKEv1 allows only one pair in each."""
    name, local, remote = UUID(link["id"]), link["local_cidrs"], link["peer_cidrs"]
    is_v1 = link["ikepolicy"]["ike_version"] == "v1"
    pairs = [([a], [b]) for a in local for b in remote] if is_v1 else [(local, remote)]
    return {f"{name}_{number}": pair for number, pair in enumerate(pairs)}


def connection(link: Json) -> str:
    """Render one connection with its key. Its trap keeps traffic from leaving unencrypted."""
    ike, esp, name = link["ikepolicy"], link["ipsecpolicy"], UUID(link["id"])
    own, peer = identity(link["local_id"] or link["external_ip"]), identity(link["peer_id"])
    protocol = "ah" if esp["transform_protocol"] == "ah" else "esp"
    tunnels = "".join(
        f"""\
      {child} {{
        local_ts = {_networks(local)}
        remote_ts = {_networks(remote)}
        {protocol}_proposals = {_proposal(esp, protocol)}
        mode = {"transport" if esp["encapsulation_mode"] == "transport" else "tunnel"}
        rekey_time = {esp["lifetime_value"] * 9 // 10:d}s
        start_action = {"trap" if initiates(link) else "none"}
      }}
"""
        for child, (local, remote) in children(link).items()
    )
    return f"""\
connections {{
  {name} {{
    version = {1 if ike["ike_version"] == "v1" else 2}
    aggressive = {"yes" if ike["phase1_negotiation_mode"] == "aggressive" else "no"}
    local_addrs = {_address(link["external_ip"])}
    remote_addrs = {_address(link["peer_address"])}
    proposals = {_proposal(ike, "ike")}
    rekey_time = {ike["lifetime_value"] * 9 // 10:d}s
    dpd_delay = {link["dpd_interval"] * (link["dpd_action"] != "disabled"):d}s
    dpd_timeout = {link["dpd_timeout"]:d}s
    mobike = no
    unique = replace
    local {{
      auth = psk
      id = {own}
    }}
    remote {{
      auth = psk
      id = {peer}
    }}
    children {{
{tunnels}    }}
  }}
}}
secrets {{
  ike-{name} {{
    id-local = {own}
    id-peer = {peer}
    secret = 0x{link["psk"].encode().hex()}
  }}
}}
"""


def initiates(link: Json) -> bool:
    """Return whether this end may start the connection."""
    return bool(link["initiator"] != "response-only")


def associations(listing: str) -> tuple[set[str], set[str]]:
    """Parse `swanctl --list-sas`: the installed children, and the connections under negotiation."""
    installed = re.findall(r"(?m)^  (\S+): #\d+, reqid \d+, (?:INSTALLED|REKEYING)", listing)
    return {*installed}, {*re.findall(r"(?m)^(\S+): #\d+, CONNECTING", listing)}
