"""Gathers facts about a host with one shell script and parses them into a `HostReport`.

The script needs only a POSIX shell and coreutils. Listening ports come from /proc, so `ss` is
optional. The output is one `key<TAB>value` line per fact.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address

from bob.clients.ssh import Host
from bob.provision.agents import LOOPBACK, NOMAD_CONFIG_DIR, consul_agent
from bob.provision.host import packages
from bob.provision.nomad_config import CONFIG_FILE, OTHER_ADDRESSES
from bob.provision.resolver import Resolver, read_resolver, uses_resolved
from inventory.names import NetworkName

COMMANDS = ("systemctl", "tar", "gzip", "sha256sum", "useradd", "ip", "bash", "docker")
CLAIM_FILE = "/etc/bob/cluster"
SANDBOX_MARK = "/etc/sandbox-host"  # only the hosts of `bob sandbox` have this file
RAFT = f"{consul_agent(NetworkName.MGMT).data_dir}/raft/peers.info"  # clients have none
KNOCKING = "/run/bob-ports.pid"  # PID of the short-lived port probe listener (see `ports`)
WIPE_UNIT = "bob-wipe"  # active while a removed host is being wiped
WIPING = "/run/bob-wiping.pid"  # PID of the wipe script, also under `bob reset`
# Debian's python3-minimal has no ssl module, so it is treated as missing Python.
PYTHON_VERSION = 'import ssl, sys; print("%d.%d" % sys.version_info[:2])'
DISKS = ("/opt", "/var/lib", "/etc")
# Prints `lower<TAB>NIC BELOW` for each VLAN, bond and bridge, and `vlan<TAB>NIC ID`.
STACK = r"""for n in /sys/class/net/*/lower_*; do
  [ -e "$n" ] && say lower "$(basename "${n%/*}") ${n##*/lower_}"
done
awk -F ' *[|] *' 'NR > 2 { print "vlan\t" $1, $2 }' /proc/net/vlan/config 2>/dev/null"""


def stop_listener(pid_file: str, grace: int = 0) -> str:
    """Return a script that stops the port probe's listener and waits until its ports are free.

    A listener from another run gets `grace` seconds to exit; after that it is considered orphaned.
    """
    return f"""p=$(cat {pid_file} 2>/dev/null)
await_exit() {{
  n=0; while grep -qs '^State:.[^ZX]' /proc/$p/status && [ $n -lt $(($1 * 10)) ]; do
    n=$((n + 1)); sleep 0.1; done
}}
ours() {{ [ -n "$p" ] && grep -qsF {pid_file} /proc/$p/cmdline; }}
if ours; then await_exit {grace}; ours && kill $p 2>/dev/null; await_exit 5; fi
"""


SCRIPT = rf"""
LC_ALL=C; export LC_ALL
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
say() {{ printf '%s\t%s\n' "$1" "$2"; }}
say clock "$(date +%s.%N)"
say uid "$(id -u)"
say os "$(. /etc/os-release; echo "$ID $VERSION_ID")"
say arch "$(uname -m)"
say hostname "$(cat /proc/sys/kernel/hostname)"
say machine_id "$(cat /etc/machine-id 2>/dev/null)"
say pid1 "$(cat /proc/1/comm)"
say claim "$(cat {CLAIM_FILE} 2>/dev/null)"
f={NOMAD_CONFIG_DIR}/{CONFIG_FILE}
[ -e $f ] && ! grep -q '"{OTHER_ADDRESSES}"' $f && say any_address "$f"
[ -e {RAFT} ] && say server yes
p=$(cat {WIPING} 2>/dev/null); [ -n "$p" ] && [ -e "/proc/$p" ] && say wiping active
say wiping "$(systemctl is-active {WIPE_UNIT} 2>/dev/null)"
python=$(/usr/bin/python3 -I -S -c '{PYTHON_VERSION}' 2>/dev/null)
say python "$python"
say resolved "$(readlink /etc/resolv.conf 2>/dev/null)"
for c in {" ".join(COMMANDS)}; do command -v "$c" >/dev/null && say command "$c"; done
command -v docker >/dev/null && [ ! -S /var/run/docker.sock ] && say docker off
{packages.report_script()}
for d in {" ".join(DISKS)}; do
  say disk "$d $(df -Pk "$d" | awk 'NR == 2 {{ print $4 }}')"
  t=$(mktemp "$d/.bob.XXXXXX" 2>/dev/null) && echo '#!/bin/sh' >"$t" 2>/dev/null &&
    say writable "$d" && chmod 700 "$t" && {{ "$t" 2>/dev/null ||
      say noexec "$d $(df -P "$d" | awk 'NR == 2 {{ print $6 }}')"; }}
  [ -n "$t" ] && rm -f "$t"
done
[ ! -e /etc/resolv.conf ] || (: >>/etc/resolv.conf) 2>/dev/null || say fixed /etc/resolv.conf
resolvers=/etc/resolv.conf
case $(readlink $resolvers) in *systemd/resolve*)
  resolvers=/run/systemd/resolve/resolv.conf
  # Ours takes the place of those that the site has set for all NICs.
  for f in /etc/systemd/resolved.conf /etc/systemd/resolved.conf.d/*.conf; do
    case $f in *bob.conf) ;; *) sed -n 's/^DNS=//p' "$f" 2>/dev/null;; esac
  done | tr ' ' '\n' | sed -n 's/^\([0-9a-f.:]*\).*/\1/; /./s/^/resolver\tnameserver /p'
esac
[ -e $resolvers ] && sed 's/^/resolver\t/' $resolvers
ip -o -4 address show 2>/dev/null |
  awk '{{ split($4, a, "/"); print "address\t" $2 " " a[1] }}'
{STACK}
[ -c /dev/kvm ] || [ -e {SANDBOX_MARK} ] || say emulates yes
systemd-detect-virt --container >/dev/null 2>&1 ||
  say synchronized "$(timeout 5 timedatectl show -P NTPSynchronized 2>/dev/null)"
command -v ip >/dev/null || for a in $(hostname -I); do say address "- $a"; done
{stop_listener(KNOCKING, grace=12)}
ss -Hltunp 2>/dev/null |
  sed -n 's/^\([a-z]*\) .*:\([0-9]*\) .*users:(("\([^"]*\)".*/program\t\1 \2 \3/p'
for p in tcp tcp6; do
  awk -v p=$p 'NR > 1 && $4 == "0A" {{ print "listen\t" p " " $2 }}' /proc/net/$p 2>/dev/null
done
for p in udp udp6; do
  awk -v p=$p 'NR > 1 && $4 == "07" {{ print "listen\t" p " " $2 }}' /proc/net/$p 2>/dev/null
done
true
"""


@dataclass(frozen=True)
class Listener:
    """A listening socket. `address` is None for the wildcard; `program` is "" if unknown."""

    protocol: str
    address: IPv4Address | None
    port: int
    program: str = field(default="", compare=False)


@dataclass(frozen=True)
class HostReport:
    """The facts gathered from one host.

    - `python`: a version such as 3.11; empty if there is no Python with a full standard library.
    - `clock_offset`: the minimum number of seconds by which the clock is ahead of ours (negative:
      behind); 0.0 if within measurement error.
    - `disks`: free bytes by directory.
    - `nics`: NIC names by address.
    - `wiping`: a previous cluster's data is being deleted.
    - `lacks`: needed Debian packages with no equivalent installed (see `packages.NEEDS`).
    - `names_fixed`: /etc/resolv.conf is read-only and does not list Consul first.
    - `server`: the host has a Consul server's Raft data.
    - `docker_off`: Docker is installed but not running.
    - `noexec`: (directory, mount point) pairs where programs cannot be executed.
    - `lower`: (VLAN, bond or bridge, underlying NIC) pairs.
    - `own_address`: services can be restricted to the inventory's address. False if an older Bob
      allowed any address of that NIC: while a service runs on such an address, the restriction
      would stop Nomad from starting others.
    - `vlans`: VLAN ids by interface.
    - `emulates`: a real host without KVM.
    - `unsynchronized`: no time service has set the clock.
    """

    name: str
    uid: int
    os: str
    arch: str
    hostname: str
    machine_id: str
    pid1: str
    claim: str
    python: str
    clock_offset: float
    commands: frozenset[str]
    disks: dict[str, int]
    writable: frozenset[str]
    nics: dict[IPv4Address, str]
    listeners: frozenset[Listener]
    resolver: Resolver
    wiping: bool = False
    lacks: tuple[str, ...] = ()
    names_fixed: bool = False
    server: bool = False
    docker_off: bool = False
    noexec: tuple[tuple[str, str], ...] = ()
    lower: frozenset[tuple[str, str]] = frozenset()
    own_address: bool = True
    vlans: Mapping[str, int] = field(default_factory=dict)
    emulates: bool = False
    unsynchronized: bool = False


def is_ours_to_ask(report: HostReport, claim: str) -> bool:
    """Return whether further checks can run: we have root and bash, and no foreign claim."""
    return report.uid == 0 and report.claim in ("", claim) and "bash" in report.commands


def gather(host: Host) -> HostReport:
    """Gather the facts of one host. Raises the same errors as `Host.run`."""
    host.run(":")  # connect first: a shorter round trip gives a more precise clock offset
    sent = time.time()
    answer = host.run(SCRIPT, timeout=30).stdout
    return parse(host.name, answer, sent, time.time())


def parse(name: str, answer: str, sent: float, received: float) -> HostReport:
    """Parse the script's output.

    `sent` and `received` are the local Unix times before and after the run. The host may have read
    its clock at any point in between.
    """
    found: dict[str, list[str]] = defaultdict(list)
    for line in answer.splitlines():
        key, _, value = line.partition("\t")
        found[key].append(value.strip())

    def one(key: str) -> str:
        return found[key][0] if found[key] else ""

    clock = float(one("clock") or sent)
    resolver = read_resolver("\n".join(found["resolver"]))
    nics = (entry.split() for entry in found["address"])
    disks = (entry.split() for entry in found["disk"])
    return HostReport(
        name=name,
        uid=int(one("uid") or -1),
        os=one("os"),
        arch=one("arch"),
        hostname=one("hostname"),
        machine_id=one("machine_id"),
        pid1=one("pid1"),
        claim=one("claim"),
        python=one("python"),
        clock_offset=clock - min(max(clock, sent), received),
        commands=frozenset(found["command"]),
        disks={entry[0]: int(entry[1]) * 1024 for entry in disks if len(entry) == 2},
        writable=frozenset(found["writable"]),
        nics={IPv4Address(address): nic for nic, address in nics if ":" not in address},
        listeners=frozenset(_listeners(found["listen"], _programs(found["program"]))),
        resolver=replace(resolver, resolved=uses_resolved(one("resolved"))),
        wiping=one("wiping") in ("active", "activating"),
        lacks=tuple(found["lacks"]),
        names_fixed=bool(found["fixed"]) and resolver.upstream[:1] != (LOOPBACK,),
        server=bool(found["server"]),
        docker_off=bool(found["docker"]),
        noexec=tuple((folder, where) for folder, where in map(str.split, found["noexec"])),
        lower=frozenset((nic, below) for nic, below in (row.split() for row in found["lower"])),
        own_address=not found["any_address"],
        vlans={nic: int(ident) for nic, ident in map(str.split, found["vlan"])},
        emulates=bool(found["emulates"]),
        unsynchronized=one("synchronized") == "no",
    )


def _programs(entries: Iterable[str]) -> dict[tuple[str, int], str]:
    """Map (protocol, port) to the name of the listening program."""
    rows = (entry.split(" ", 2) for entry in entries)
    return {(protocol, int(port)): program for protocol, port, program in rows}


def _listeners(
    entries: Iterable[str], programs: Mapping[tuple[str, int], str]
) -> Iterable[Listener]:
    """Decode /proc/net entries: `tcp 0100007F:1F90` is 127.0.0.1:8080 (little-endian).

    IPv6 sockets are included only if bound to the wildcard address, which also covers IPv4.
    """
    for entry in entries:
        protocol, _, place = entry.partition(" ")
        raw, _, port = place.partition(":")
        address = IPv4Address(bytes.fromhex(raw)[::-1]) if len(raw) == 8 else None
        if address is None and raw.strip("0"):
            continue
        wildcard = address is None or int(address) == 0
        program = programs.get((protocol[:3], int(port, 16)), "")
        yield Listener(protocol[:3], None if wildcard else address, int(port, 16), program)
