"""Inspects a host over SSH: its hardware, and which of it is unused.

The script is read-only and runs on a minimal Debian installation. It prints one `key<TAB>words`
line per fact, between `begin` and `end`. Incomplete or malformed output is rejected.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

from bob.clients.ssh import Host
from bob.errors import Permanent
from bob.machine.blockdev import DB_TYPE, EDGE, HEAD, IDENTITY_FILES, VIRTUAL
from bob.provision.host_report import CLAIM_FILE, SANDBOX_MARK, STACK
from bob.storage.disks import EMPTY, EMULATED, EMULATED_BYTES, Disk, one_per_wwid, stable_name

SECONDS = 45.0  # a BMC may take 10 s to report its address
SECTOR = 512

SCRIPT = rf"""
LC_ALL=C; export LC_ALL
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin; export PATH
say() {{ printf '%s\t%s\n' "$1" "$2"; }}
one() {{ cat "$1" 2>/dev/null || echo; }}
echo begin
say hostname "$(one /proc/sys/kernel/hostname)"
say machine "$(one /etc/machine-id)"
say claim "$(one {CLAIM_FILE})"
say cores "$(getconf _NPROCESSORS_ONLN)"
say memory "$(awk '/^MemTotal:/ {{ print $2 }}' /proc/meminfo)"
[ -e /dev/watchdog ] && say watchdog /dev/watchdog
[ -c /dev/kvm ] && say kvm yes
[ -e {SANDBOX_MARK} ] && say sandbox yes
systemd-detect-virt --container >/dev/null 2>&1 && say container yes

multipath() {{ case $(one "$1/dm/uuid") in mpath-*) ;; *) return 1 ;; esac; }}
zeros() {{ cmp -s -n {EDGE} -i "$2:0" "$1" /dev/zero; }}
for at in /sys/block/*; do
  node=/dev/${{at##*/}} size=$(one "$at/size")
  [ -b "$node" ] && [ "${{size:-0}}" -gt 0 ] || continue
  case ${{at##*/}} in {"*|".join(VIRTUAL)}*) continue ;; dm-*) multipath "$at" || continue ;; esac
  for holder in "$at"/holders/*; do multipath "$holder" && continue 2; done
  identity=
  for file in {" ".join(IDENTITY_FILES)}; do
    [ -n "$identity" ] ||
      identity=$(one "$at/$file" | tr -cd '\1-\177' | awk -v OFS=_ '{{ $1 = $1 }} 1')
  done
  state=empty label= sum= end=$((size * {SECTOR} - {EDGE}))
  case $(readlink -f "$at") in */usb*|*/mmc*) state=removable ;; esac
  if timeout 10 dd if="$node" of=/dev/null iflag=nocache count=0 2>/dev/null &&
    timeout 10 head -c {HEAD} "$node" >/dev/null 2>&1; then
    zeros "$node" 0 && zeros "$node" $((end > 0 ? end : 0)) || state=data
    sum=$(head -c {HEAD} "$node" | sha256sum)
    label=$(head -c 60 "$node" | tr -c 'a-z0-9-' ' ' | sed -n 's/^bluestore block device //p')
  else
    state=unreadable
  fi
  for part in "$at"/*/partition "$at"/holders/*; do [ -e "$part" ] && state=data; done
  [ $state = data ] && [ "$(partx -gro TYPE "$node" 2>/dev/null | sort -u)" = {DB_TYPE} ] &&
    state=db
  say rotational "$node $(one "$at/queue/rotational")"
  [ "$(one "$at/ro")" = 0 ] || state=read-only
  say disk "$node $size $state"
  say identity "$node $identity"
  say label "$node $label"
  say fingerprint "$node ${{sum%% *}}"
  for name in /dev/disk/by-id/*; do
    [ "$(readlink -f "$name")" = "$node" ] && say alias "$node $name"
  done
done

for nic in /sys/class/net/*; do
  name=${{nic##*/}}
  [ "$name" != lo ] && [ -e "$nic/address" ] || continue
  kind=$(sed -n 's/^DEVTYPE=//p' "$nic/uevent")
  [ -e "$nic/tun_flags" ] && kind=tun
  [ -e "$nic/device" ] && kind=real
  case $(readlink -f "$nic") in */usb*) kind=usb ;; esac
  busy=-
  for other in "$nic/master" "$nic"/upper_*; do [ -e "$other" ] && busy=busy; done
  link=$(one "$nic/carrier"); speed=$(one "$nic/speed")
  say nic "$name ${{kind:--}} $busy ${{link:--}} ${{speed:--}}"
done
{STACK}
awk '$4 == "00" {{ print "inet6\t" $6 }}' /proc/net/if_inet6 2>/dev/null
awk 'NR > 1 {{ print "route\t" $1, $2, $3, $8 }}' /proc/net/route
if command -v ip >/dev/null; then
  ip -o -4 address show | awk '{{ print "address\t" $2, $4, / dynamic / ? "dynamic" : "fixed" }}'
else
  for address in $(hostname -I); do say address "- $address -"; done
fi
awk 'NR > 1 && $4 != "00:00:00:00:00:00" {{ print "neighbour\t" $1 }}' /proc/net/arp
awk '$1 == "nameserver" {{ print "neighbour\t" $2 }}' /etc/resolv.conf 2>/dev/null

[ -e /dev/ipmi0 ] || [ -d /sys/module/ipmi_si ] && say bmc there
[ -e /dev/ipmi0 ] && command -v ipmitool >/dev/null &&
  timeout 10 ipmitool lan print 2>/dev/null | awk -F ': *' '/^IP Address  / {{ print "bmc\t" $2 }}'
echo end
"""


@dataclass(frozen=True)
class Nic:
    """A network interface.

    `link` is None while the interface is down. `speed` is in Mbit/s, or 0 if unknown. `vlan` is the
    id of a VLAN interface, and `lower` are the NICs below a VLAN, bond or bridge. `reaches` is the
    result of the `cabling` probe for a spare NIC.
    """

    name: str
    kind: str
    busy: bool
    link: bool | None
    speed: int
    addresses: tuple[IPv4Interface, ...] = ()
    dynamic: bool = False
    inet6: bool = False
    vlan: int = 0
    lower: tuple[str, ...] = ()
    reaches: str = ""


@dataclass(frozen=True)
class Hardware:
    """A host's hardware report. `neighbours` are addresses that it knows other devices use."""

    hostname: str
    machine: str
    claim: str
    cores: int
    memory: int
    watchdog: bool
    disks: tuple[Disk, ...]
    nics: tuple[Nic, ...]
    neighbours: frozenset[IPv4Address]
    has_bmc: bool = False
    bmc: IPv4Address | None = None
    sandbox: bool = False
    kvm: bool = True

    def nic_of(self, address: IPv4Address) -> Nic | None:
        """Return the NIC that has this address, or None."""
        return next((n for n in self.nics if any(a.ip == address for a in n.addresses)), None)


def look(host: Host) -> Hardware:
    """Inspect one host. Raises the errors of `Host.run`, and `Permanent` for malformed output."""
    return parse(host.name, host.run(SCRIPT, timeout=SECONDS).stdout)


def parse(name: str, answer: str) -> Hardware:
    """Parse the script's output. Raises `Permanent`."""
    _, begin, rest = f"\n{answer}".partition("\nbegin\n")
    body, end, _ = rest.partition("\nend\n")
    found: dict[str, list[list[str]]] = defaultdict(list)
    for line in body.splitlines():
        key, _, words = line.partition("\t")
        found[key].append(words.split())
    try:
        if not (begin and end):
            raise ValueError("the output is incomplete")
        return _report(found)
    except (ValueError, IndexError) as error:
        raise Permanent(
            f"{name}: cannot parse its hardware report: {error}",
            cure=f"Check what the host prints at login: ssh {name} true",
        ) from error


def _report(found: dict[str, list[list[str]]]) -> Hardware:
    def one(key: str) -> str:
        return " ".join(found[key][0]) if found[key] else ""

    gateways = [_little_endian(row[2]) for row in found["route"]]
    bmc = [address for row in found["bmc"] if (address := _ipv4(row[0])) and int(address)]
    return Hardware(
        hostname=one("hostname"),
        machine=one("machine"),
        claim=one("claim"),
        cores=int(one("cores")),
        memory=int(one("memory")) * 1024,
        watchdog=bool(found["watchdog"]),
        disks=one_per_wwid(_disks(found)),
        nics=tuple(_nics(found)),
        neighbours=frozenset(
            address
            for address in (*gateways, *(_ipv4(row[0]) for row in found["neighbour"]))
            if address and int(address) and not address.is_loopback
        ),
        has_bmc=bool(found["bmc"]),
        bmc=bmc[0] if bmc else None,
        sandbox=bool(found["sandbox"]),
        kvm=bool(found["kvm"]),
    )


def _disks(found: dict[str, list[list[str]]]) -> Iterable[Disk]:
    def of(path: str, key: str) -> tuple[str, ...]:
        return tuple(word for row in found[key] if row[0] == path for word in row[1:])

    for path, sectors, state in found["disk"]:
        links = of(path, "alias")
        yield Disk(
            path,
            stable_name(path, links),
            int(sectors) * SECTOR,
            state,
            links,
            "".join(of(path, "identity")),
            "".join(of(path, "label")),
            "".join(of(path, "fingerprint")),
            of(path, "rotational") == ("1",),
        )
    if found["container"] and not found["disk"]:
        yield Disk(EMULATED, EMULATED, EMULATED_BYTES, EMPTY)


def _nics(found: dict[str, list[list[str]]]) -> Iterable[Nic]:
    networks = [
        (row[0], IPv4Network((int(_little_endian(row[1])), _prefix(row[3]))))
        for row in found["route"]
        if not int(_little_endian(row[2]))
    ]
    addresses: dict[str, list[IPv4Interface]] = defaultdict(list)
    dynamic = set()
    for nic, address, kind in found["address"]:
        if nic != "-":
            addresses[nic].append(IPv4Interface(address))
            dynamic |= {nic} if kind == "dynamic" else set()
        elif own := _ipv4(address):  # without `ip`, infer the NIC and prefix from the routes
            for name, network in networks:
                if own in network and network.prefixlen:
                    addresses[name].append(IPv4Interface((int(own), network.prefixlen)))
                    break
    inet6 = {row[0] for row in found["inet6"]}
    vlans = {name: int(ident) for name, ident in found["vlan"]}
    for name, kind, busy, link, speed in found["nic"]:
        yield Nic(
            name=name,
            kind=kind,
            busy=busy == "busy",
            link=None if link == "-" else link == "1",
            speed=int(speed) if speed.isdigit() else 0,
            addresses=tuple(addresses[name]),
            dynamic=name in dynamic,
            inet6=name in inet6,
            vlan=vlans.get(name, 0),
            lower=tuple(below for upper, below in found["lower"] if upper == name),
        )


def _ipv4(text: str) -> IPv4Address | None:
    try:
        return IPv4Address(text)
    except ValueError:
        return None


def _little_endian(word: str) -> IPv4Address:
    """Parse an address from /proc/net/route, where 0100000A is 10.0.0.1."""
    return IPv4Address(bytes.fromhex(word)[::-1])


def _prefix(mask: str) -> int:
    return bin(int(_little_endian(mask))).count("1")
