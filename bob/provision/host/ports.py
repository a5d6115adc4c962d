"""Do the hosts let each other in wherever our agents will listen? Tried before anything is changed.

For some seconds each host listens at the ports of its agents, and the others knock there by TCP and
UDP. At one port of each network they also leave a heap of data: where packets may be smaller than
the NICs believe, all small ones pass, and the first certificate is never heard of again.

Perl does it: every Debian has it, also one without python3.
"""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import replace
from ipaddress import IPv4Address

from bob.clients.ssh import Fleet, Host, quote
from bob.provision import agents
from bob.provision.host.doors import HEAP, HERE, REFUSED, SILENT, Door, Guard, judge
from bob.provision.host.fitness import Finding, unreachable
from bob.provision.host_report import KNOCKING, HostReport
from inventory import Cluster, NetworkName, Node

PATIENCE = 5.0  # two lost packets of a handshake take 3 s
LISTEN_SECONDS = 90  # should nobody end it
EVERYBODY = 12  # up to so many hosts, each knocks at all others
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
_KNOCK = r"""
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
      if (!$error and $at{$n} =~ /^heap/) {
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
# Whose rules keep others out; of nftables also where they are: FAMILY TABLE CHAIN.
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


def doors(cluster: Cluster, node: Node, *, server: bool) -> tuple[Door, ...]:
    """Where the agents of other hosts will come in on this node."""
    networks = {str(address): network for network, address in node.addresses.items()}
    return tuple(
        Door(node.name, networks[one.address].value, one.address, one.protocol, one.port)
        for one in agents.listeners(cluster, node, server=server)
        if one.address in networks
    )


def partners(names: Sequence[str], servers: Iterable[str]) -> dict[str, tuple[str, ...]]:
    """At whose doors each host knocks.

    All of them in a small cluster. In a large one at those of the servers, and at hosts 1, 2, 4, 8
    … places further: each is tried by several, near and far, and the work grows with n log n.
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
    members: Iterable[Door] = (),
) -> list[Finding]:
    """Have these hosts, and this machine, knock at each other's doors. Changes nothing.

    They also knock at the doors of `members`, other hosts whose agents run. There only silence
    counts: Bob's own firewall refuses a host until it joins.
    """
    nodes = [node for node in cluster.nodes if node.name in facts]
    ours = {
        node.name: tuple(
            door
            for door in doors(cluster, node, server=node.name in servers)
            if IPv4Address(door.address) in facts[node.name].nics
        )
        for node in nodes
    }
    logins = {
        name: {replace(door, protocol="tcp", port=cluster.ssh.port) for door in own}
        for name, own in ours.items()
    }
    theirs = [door for door in members if door.protocol == "tcp"]
    pairs = partners([node.name for node in nodes], servers)
    with listening(fleet, ours) as guards:
        # An agent that runs already takes connections, but answers no datagram of ours.
        able = {
            name: [door for door in ours[name] if door.protocol == "tcp" or door in guard.mine]
            for name, guard in guards.items()
        }
        heaps = {name: _heaps(guard.mine) for name, guard in guards.items()}
        tried = {
            who: [
                *(
                    door
                    for one in others
                    if one in able
                    for door in (*able[one], *logins[one], *heaps[one])
                ),
                *theirs,
                *{replace(door, port=cluster.ssh.port) for door in theirs},
            ]
            for who, others in pairs.items()
        }
        shut, errors = fleet.attempt(lambda host: knock(host, tried[host.name]), tried)
        tried[HERE] = [
            door
            for name in servers
            for door in able.get(name, ())
            if door.port in _OPERATOR_PORTS and door.protocol == "tcp"
        ]
        shut[HERE] = knock_from_here(tried[HERE])
    lost = [unreachable(name, error) for name, error in errors.items()]
    return [*lost, *judge(cluster, guards, shut, tried)]


def _heaps(mine: Iterable[Door]) -> tuple[Door, ...]:
    """One door of each network; only we ourselves can take such a heap."""
    ours = {door.network: door for door in sorted(mine) if door.protocol == "tcp"}
    return tuple(replace(door, protocol=HEAP) for door in ours.values())


def try_from_here(
    host: Host, cluster: Cluster, own: Sequence[Door], here: str = HERE
) -> list[Finding]:
    """Knock at all doors of one host from this machine, which is called `here`."""
    try:
        guard = listen(host, own)
        shut = knock_from_here(sorted(guard.mine))
    finally:
        close(host)
    return list(judge(cluster, {host.name: guard}, {here: shut}, {here: own}))


def knock_from_here(at: Sequence[Door]) -> dict[Door, str]:
    """Like `knock`, from this machine."""

    def try_one(door: Door) -> str:
        try:
            if door.protocol == "udp":
                _ask(door)
            else:
                socket.create_connection((door.address, door.port), PATIENCE).close()
        except ConnectionRefusedError:
            return REFUSED
        except OSError:
            return SILENT
        return ""

    if not at:
        return {}
    with ThreadPoolExecutor(min(len(at), 32)) as pool:
        return {door: how for door, how in zip(at, pool.map(try_one, at), strict=True) if how}


def _ask(door: Door) -> None:
    """Send a datagram until one comes back. Raises `OSError`."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as way:
        way.connect((door.address, door.port))
        way.settimeout(1)
        for _ in range(int(PATIENCE)):
            way.send(b"bob")
            with suppress(TimeoutError):
                way.recv(64)
                return
    raise TimeoutError


@contextmanager
def listening(fleet: Fleet, all_doors: Mapping[str, Sequence[Door]]) -> Iterator[dict[str, Guard]]:
    """Have the hosts listen at their doors. A host that cannot be asked guards nothing."""
    guards, _ = fleet.attempt(lambda host: listen(host, all_doors[host.name]), all_doors)
    try:
        yield guards
    finally:
        fleet.attempt(close, guards)


def listen(host: Host, own: Sequence[Door]) -> Guard:
    """Listen at these doors of the host, but for those where somebody does already."""
    script = f"{_perl(_LISTEN, LISTEN_SECONDS, KNOCKING, *own)}\n{_FIREWALL}:\n"
    rows = [line.partition("\t") for line in host.run(script).stdout.splitlines()]
    mine = {place for word, _, place in rows if word == "mine"}
    walls = [word.removeprefix("firewall ") for word, _, _ in rows if word.startswith("firewall ")]
    return Guard(frozenset(door for door in own if str(door) in mine), "".join(walls[:1]))


def close(host: Host) -> None:
    """End what `listen` has begun, and wait until the ports are free."""
    host.run(
        f"p=$(cat {KNOCKING} 2>/dev/null) || exit 0; kill $p 2>/dev/null\n"
        # One that has ended may stay in the list for a while: its ports are free.
        "n=0; while grep -qs '^State:.[^ZX]' /proc/$p/status && [ $n -lt 50 ]; do\n"
        "  n=$((n + 1)); sleep 0.1; done\n"
    )


def knock(host: Host, at: Iterable[Door]) -> dict[Door, str]:
    """The doors that do not open for this host, and how: `SILENT` or `REFUSED`."""
    places = {str(door): door for door in at}
    if not places:
        return {}
    limit = PATIENCE * (len(places) // 400 + 1) + 30
    answer = host.run(_perl(_KNOCK, int(PATIENCE), *places), timeout=limit).stdout
    rows = (line.partition("\t") for line in answer.splitlines())
    return {places[place]: how for how, _, place in rows if place in places}


def _perl(program: str, *words: object) -> str:
    return f"perl -e {quote(program)} {' '.join(quote(str(word)) for word in words)} </dev/null"
