"""A preflight check that hosts can reach each other on every port that Bob's agents will use.

Each host listens on its agents' ports for a few seconds, while the others probe them over TCP and
UDP. They also send bulk data to one port per network: if the path MTU is smaller than the NICs',
small packets pass but the first TLS handshake hangs.

The probes are written in Perl, which every Debian host has, even without python3.
"""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import replace
from ipaddress import IPv4Address

from bob.clients import routes
from bob.clients.ssh import Fleet, Host, quote
from bob.provision import agents
from bob.provision.host.fitness import Finding, unreachable
from bob.provision.host.port_findings import (
    BULK,
    HERE,
    REFUSED,
    SILENT,
    Endpoint,
    ProbeListener,
    judge,
)
from bob.provision.host_report import KNOCKING, HostReport, stop_listener
from inventory import Cluster, NetworkName, Node

PATIENCE = 5.0  # a handshake with two lost packets takes 3 s
LISTEN_SECONDS = 90  # the listener exits by itself if it is not stopped
EVERYBODY = 12  # up to this many hosts, each probes all others
_OPERATOR_PORTS = frozenset(
    {agents.NOMAD_HTTP_PORT, *(agents.consul_agent(net).https_port for net in NetworkName)}
)


_LISTEN = r"""
use strict; use Socket;
my ($seconds, $file, @places) = @ARGV; my (@open, $bits);
for (@places) {
  my ($protocol, $address, $port) = split /:/;
  my $tcp = $protocol eq "tcp";
  socket(my $s, PF_INET, $tcp ? SOCK_STREAM : SOCK_DGRAM, 0) or next;
  setsockopt($s, SOL_SOCKET, SO_REUSEADDR, 1) if $tcp;
  bind($s, pack_sockaddr_in($port, inet_aton($address))) or next;
  # The kernel takes the connections. Nobody has to accept them.
  !$tcp or listen($s, SOMAXCONN) or next;
  push @open, $s; $tcp or vec($bits, fileno($s), 1) = 1;
  print "mine\t$_\n";
}
$SIG{HUP} = "IGNORE"; $SIG{ALRM} = $SIG{TERM} = sub { unlink $file; exit };
$| = 1; print ""; defined(my $child = fork) or exit 1;
if ($child) { open(my $f, ">", $file); print $f $child; close $f; exit }
open(STDIN, "<", "/dev/null"); open(STDOUT, ">", "/dev/null"); open(STDERR, ">", "/dev/null");
alarm $seconds;
while (1) {
  # Perl handles a signal between two steps: one that comes just before select waits for its end.
  select(my $ready = $bits, undef, undef, 0.2) > 0 or next;
  for (@open) {
    vec($ready, fileno($_), 1) or next;
    my $who = recv($_, my $word, 64, 0); send($_, $word, 0, $who) if $who;
  }
}
"""
_PROBE = r"""
use strict; use Socket; use Fcntl; use Errno qw(EINPROGRESS ECONNREFUSED);
use constant SIOCOUTQ => 0x5411;  # how much of what was sent nobody has confirmed
my ($patience, @places) = @ARGV;
while (my @some = splice @places, 0, 400) {
  my (%at, %socket, %left); my ($end, $last) = (time + $patience, 0);
  for (@some) {
    my ($protocol, $address, $port) = split /:/;
    my $tcp = $protocol ne "udp";
    socket(my $s, PF_INET, $tcp ? SOCK_STREAM : SOCK_DGRAM, 0) or next;
    fcntl($s, F_SETFL, O_NONBLOCK); setsockopt($s, SOL_SOCKET, SO_LINGER, pack("ii", 1, 0)) if $tcp;
    my $done = connect($s, pack_sockaddr_in($port, inet_aton($address)));
    if (!$done and $! != EINPROGRESS) { print "silent\t$_\n"; next }
    $at{fileno $s} = $_; $socket{fileno $s} = $s;
  }
  while (%at and time < $end) {
    my ($in, $out) = ("", "");
    if (time != $last) {  # a datagram may get lost
      $last = time; $at{$_} =~ /^udp/ and send($socket{$_}, "bob", 0) for keys %at;
    }
    for my $n (keys %left) {
      my $count = pack("i", 0);
      ioctl($socket{$n}, SIOCOUTQ, $count) and unpack("i", $count) and next;
      delete $left{$n}; delete $at{$n}; delete $socket{$n};
    }
    %at or last;
    $at{$_} =~ /^udp/ ? vec($in, $_, 1) = 1 : $left{$_} || (vec($out, $_, 1) = 1) for keys %at;
    select($in, $out, undef, %left ? 0.01 : 0.25) > 0 or next;
    for my $n (keys %at) {
      vec($in, $n, 1) or vec($out, $n, 1) or next;
      my $error = unpack("i", getsockopt($socket{$n}, SOL_SOCKET, SO_ERROR));
      $error ||= $! + 0 if vec($in, $n, 1) and !defined recv($socket{$n}, my $word, 64, 0);
      if (!$error and $at{$n} =~ /^bulk/) {
        syswrite($socket{$n}, "x" x 20000); $left{$n} = 1; next;
      }
      my $how = $error == ECONNREFUSED ? "refused" : "silent";
      print "$how\t$at{$n}\n" if $error;
      delete $at{$n}; delete $socket{$n};
    }
  }
  print "silent\t$_\n" for values %at;
}
"""
# Prints which firewall filters inbound traffic; for nftables, followed by FAMILY TABLE CHAIN.
_FIREWALL = r"""
PATH=$PATH:/usr/sbin:/sbin
{
  if grep -q '^ENABLED=yes' /etc/ufw/ufw.conf && command -v ufw; then echo firewall ufw
  elif firewall-cmd --state; then echo firewall firewalld
  elif iptables -S INPUT | grep -E -- '-P INPUT DROP|-j (DROP|REJECT)'; then echo firewall iptables
  else
    nft list chains | awk '$1 == "table" { t = $2 " " $3 } $1 == "chain" { c = $2 }
      /hook input/ && t != "inet bob" { print t, c }' | while read -r chain; do
      nft list chain $chain | grep -Eq 'drop|reject' && echo "firewall nft $chain"
    done
  fi
} 2>/dev/null | grep '^firewall'
"""


def endpoints(cluster: Cluster, node: Node, *, server: bool) -> tuple[Endpoint, ...]:
    """List the node's ports that other hosts' agents will connect to."""
    networks = {str(address): network for network, address in node.addresses.items()}
    return tuple(
        Endpoint(node.name, networks[one.address].value, one.address, one.protocol, one.port)
        for one in agents.listeners(cluster, node, server=server)
        if one.address in networks
    )


def partners(names: Sequence[str], servers: Iterable[str]) -> dict[str, tuple[str, ...]]:
    """Choose the hosts that each host probes.

    In a small cluster, each host probes all others. In a large one, it probes the servers and the
    hosts 1, 2, 4, 8, … positions ahead. Each host is then probed from near and far, at O(n log n)
    total cost.
    """
    count, chosen = len(names), frozenset(servers)
    steps: Sequence[int] = range(1, count)
    if count > EVERYBODY:
        steps = [2**power for power in range((count - 1).bit_length())]
    found = {}
    for place, name in enumerate(names):
        near = {names[(place + step) % count] for step in steps}
        found[name] = tuple(other for other in names if other != name and other in near | chosen)
    return found


def try_ports(
    fleet: Fleet,
    cluster: Cluster,
    facts: Mapping[str, HostReport],
    servers: Collection[str],
    members: Iterable[Endpoint] = (),
) -> list[Finding]:
    """Probe the hosts' ports from each other and from this machine. Changes nothing.

    The hosts also probe `members`, the ports of existing cluster members. A refused connection is
    fine there, since Bob's firewall rejects a host until it joins.
    """
    nodes = [node for node in cluster.nodes if node.name in facts]
    ours = {
        node.name: tuple(
            endpoint
            for endpoint in endpoints(cluster, node, server=node.name in servers)
            if IPv4Address(endpoint.address) in facts[node.name].nics
        )
        for node in nodes
    }
    logins = {
        name: {replace(endpoint, protocol="tcp", port=cluster.ssh.port) for endpoint in own}
        for name, own in ours.items()
    }
    theirs = [endpoint for endpoint in members if endpoint.protocol == "tcp"]
    pairs = partners([node.name for node in nodes], servers)
    with listening(fleet, ours) as listeners:
        # A running agent accepts TCP connections, but does not echo our UDP probes.
        able = {
            name: [
                endpoint
                for endpoint in ours[name]
                if endpoint.protocol == "tcp" or endpoint in listener.mine
            ]
            for name, listener in listeners.items()
        }
        bulk = {name: _bulk_probes(listener.mine) for name, listener in listeners.items()}
        tried = {
            who: [
                *(
                    endpoint
                    for one in others
                    if one in able
                    for endpoint in (*able[one], *logins[one], *bulk[one])
                ),
                *theirs,
                *{replace(endpoint, port=cluster.ssh.port) for endpoint in theirs},
            ]
            for who, others in pairs.items()
        }
        shut, errors = fleet.attempt(lambda host: probe(host, tried[host.name]), tried)
        tried[HERE] = [
            endpoint
            for name in servers
            for endpoint in able.get(name, ())
            if endpoint.port in _OPERATOR_PORTS and endpoint.protocol == "tcp"
        ]
        shut[HERE] = probe_from_here(tried[HERE])
    lost = [unreachable(name, error) for name, error in errors.items()]
    return [*lost, *judge(cluster, listeners, shut, tried)]


def _bulk_probes(mine: Iterable[Endpoint]) -> tuple[Endpoint, ...]:
    """Pick one port per network for the MTU probe, which only our own listener accepts."""
    ours = {endpoint.network: endpoint for endpoint in sorted(mine) if endpoint.protocol == "tcp"}
    return tuple(replace(endpoint, protocol=BULK) for endpoint in ours.values())


def try_from_here(
    host: Host, cluster: Cluster, own: Sequence[Endpoint], here: str = HERE
) -> list[Finding]:
    """Probe one host's ports from this machine, which the findings refer to as `here`."""
    try:
        listener = listen(host, own)
        shut = probe_from_here(sorted(listener.mine))
    finally:
        close(host)
    return list(judge(cluster, {host.name: listener}, {here: shut}, {here: own}))


def probe_from_here(at: Sequence[Endpoint]) -> dict[Endpoint, str]:
    """Like `probe`, from this machine."""

    def try_one(endpoint: Endpoint) -> str:
        try:
            if endpoint.protocol == "udp":
                _ask(endpoint)
            else:
                routes.connect(endpoint.address, endpoint.port, PATIENCE).close()
        except ConnectionRefusedError:
            return REFUSED
        except OSError:
            return SILENT
        return ""

    if not at:
        return {}
    with ThreadPoolExecutor(min(len(at), 32)) as pool:
        return {
            endpoint: how for endpoint, how in zip(at, pool.map(try_one, at), strict=True) if how
        }


def _ask(endpoint: Endpoint) -> None:
    """Send UDP probes until one is echoed. Raises `OSError`."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as way:
        way.connect((endpoint.address, endpoint.port))
        way.settimeout(1)
        for _ in range(int(PATIENCE)):
            way.send(b"bob")
            with suppress(TimeoutError):
                way.recv(64)
                return
    raise TimeoutError


@contextmanager
def listening(
    fleet: Fleet, wanted: Mapping[str, Sequence[Endpoint]]
) -> Iterator[dict[str, ProbeListener]]:
    """Run probe listeners on the hosts within this context, omitting hosts that fail."""
    listeners, _ = fleet.attempt(lambda host: listen(host, wanted[host.name]), wanted)
    try:
        yield listeners
    finally:
        fleet.attempt(close, listeners)


def listen(host: Host, own: Sequence[Endpoint]) -> ProbeListener:
    """Start a listener on these ports of the host, skipping ports already in use."""
    script = f"{_perl(_LISTEN, LISTEN_SECONDS, KNOCKING, *own)}\n{_FIREWALL}:\n"
    rows = [line.partition("\t") for line in host.run(script).stdout.splitlines()]
    mine = {place for word, _, place in rows if word == "mine"}
    walls = [word.removeprefix("firewall ") for word, _, _ in rows if word.startswith("firewall ")]
    return ProbeListener(
        frozenset(endpoint for endpoint in own if str(endpoint) in mine), "".join(walls[:1])
    )


def close(host: Host) -> None:
    """Stop the listener and wait until its ports are free."""
    host.run(stop_listener(KNOCKING))


def probe(host: Host, at: Iterable[Endpoint]) -> dict[Endpoint, str]:
    """Return the endpoints that `host` cannot reach, each as `SILENT` or `REFUSED`."""
    places = {str(endpoint): endpoint for endpoint in at}
    if not places:
        return {}
    limit = PATIENCE * (len(places) // 400 + 1) + 30
    answer = host.run(_perl(_PROBE, int(PATIENCE), *places), timeout=limit).stdout
    rows = (line.partition("\t") for line in answer.splitlines())
    return {places[place]: how for how, _, place in rows if place in places}


def _perl(program: str, *words: object) -> str:
    return f"perl -e {quote(program)} {' '.join(quote(str(word)) for word in words)} </dev/null"
