"""Finds out whether a host's spare NICs reach the VMs' network.

A NIC that is down is brought up for the probe, without any address, and down again. It reaches mgmt
if the host receives its broadcast there, and a VLAN if the gateway answers its ARP request.
"""

from __future__ import annotations

import re
from dataclasses import replace
from ipaddress import IPv4Address

from bob.clients.ssh import Host, quote
from bob.discovery.hardware import Hardware, Nic
from inventory.model import VmNetwork

UNTAGGED, TAGGED = "untagged", "tagged"  # how that NIC carries mgmt
GATEWAY = "gateway"  # the gateway of the VMs' VLAN replied
SECONDS = 30.0
MAY_SERVE_VMS = re.compile(r"^(en|eth|bond)")
NEVER = ("bridge", "vlan", "tun", "wlan", "wwan", "usb")  # a BMC shows up as a USB NIC

# A fresh Debian has Perl, but no Python. 10GBASE-T takes up to 8 s to link.
_PROBE = r"""
use strict; use Socket;
use constant {PACKET => 17, PROBE => 0x88b5, ARP => 0x0806, SET_FLAGS => 0x8914, NO_WAIT => 0x40};
my ($main, $main_vlan, $vlan, $gateway, @nics) = @ARGV;
my ($token, %socket, %ipv6, %linked, %found) = (sprintf "bob%08x", rand 2**32);
sub get { open(my $f, "<", $_[0]) or return ""; my $v = <$f> // ""; chomp $v; $v }
sub set { open(my $f, ">", $_[0]) or return; print $f $_[1] }
sub sys { get("/sys/class/net/$_[0]/$_[1]") }
sub switch { "/proc/sys/net/ipv6/conf/$_[0]/disable_ipv6" }
sub flags { ioctl($socket{$_[0]}, SET_FLAGS, my $request = pack("a16 S x22", @_)) }
sub packets {
  socket(my $s, PACKET, SOCK_RAW, 0) or die "socket: $!\n";
  bind($s, pack("S n i x12", PACKET, $_[1], sys($_[0], "ifindex"))) or die "$_[0]: $!\n"; $s
}
END { for (keys %ipv6) { flags($_, hex(sys($_, "flags")) & ~1); set(switch($_), $ipv6{$_}) } }
$SIG{$_} = sub { exit 1 } for qw(HUP INT TERM PIPE);
my $ear = packets($main, PROBE);
for (@nics) {
  $socket{$_} = packets($_, ARP); my $flags = hex sys($_, "flags"); next if $flags & 1;
  $ipv6{$_} = get(switch($_)); set(switch($_), 1); flags($_, $flags | 1);
}
for (1 .. 48) {
  my @open = grep { ($found{$_} // "tagged") eq "tagged" and ($linked{$_} // 0) < 12 } @nics;
  @open or last;
  for (grep { sys($_, "carrier") } @open) {
    $linked{$_}++; my $mac = pack("H12", sys($_, "address") =~ s/://gr);
    my $arp = pack("n n C C n a6 x10 a4", 1, 0x800, 6, 4, 1, $mac, inet_aton($gateway));
    my @frames = $vlan ? pack("n3 a46", 0x8100, $vlan, ARP, $arp) : (
      pack("n a64", PROBE, "$token $_ untagged"),
      $main_vlan ? pack("n3 a64", 0x8100, $main_vlan, PROBE, "$token $_ tagged") : ());
    for my $frame (@frames) { send($socket{$_}, "\xff" x 6 . $mac . $frame, NO_WAIT) }
  }
  select(undef, undef, undef, 0.25);
  while (defined recv($ear, my $frame, 128, NO_WAIT)) {
    my ($nic, $how) = $frame =~ /$token (\S+) ([a-z]+)/ or next;
    # An access port may take tagged frames too, so untagged ones get further tries.
    if (!$found{$nic}) { $linked{$nic} = 8 } elsif ($found{$nic} eq "untagged") { next }
    $found{$nic} = $how;
  }
  for my $nic ($vlan ? @open : ()) {
    while (defined recv($socket{$nic}, my $frame, 128, NO_WAIT)) {
      my ($to, $reply, $from) = unpack("H12 x14 n x6 a4", $frame);
      $found{$nic} = "gateway"
        if $reply == 2 and $from eq inet_aton($gateway) and $to eq sys($nic, "address") =~ s/://gr;
    }
  }
}
print join("\t", "nic", $_, $linked{$_} ? 1 : 0, sys($_, "speed"), $found{$_} // ""), "\n"
  for @nics;
"""


def spare(hardware: Hardware) -> list[Nic]:
    """List the NICs that the host does not use, and that may have a cable."""
    return [
        nic
        for nic in hardware.nics
        if nic.link is not False
        and not nic.busy
        and not nic.addresses
        and not nic.inet6
        and (nic.kind in ("real", "bond") or MAY_SERVE_VMS.match(nic.name))
        and nic.kind not in NEVER
    ]


def script(hardware: Hardware, address: IPv4Address, vms: VmNetwork | None) -> str:
    """Build the probe for a host with this mgmt address; "" if there is nothing to try."""
    main, nics = hardware.nic_of(address), spare(hardware)
    if main is None or not nics or hardware.claim or (vms and not vms.router):
        return ""
    where = (vms.vlan, vms.router) if vms else (0, IPv4Address(0))
    words = (_PROBE, main.name, main.vlan, *where, *(nic.name for nic in nics))
    return f"perl -e {' '.join(quote(str(word)) for word in words)}"


def with_answer(hardware: Hardware, answer: str) -> Hardware:
    """Add the probe's output to a report."""
    rows = (line.split("\t") for line in answer.splitlines() if line.startswith("nic\t"))
    found = {row[1]: row[2:] for row in rows if len(row) == 5}

    def probed(nic: Nic) -> Nic:
        link, speed, reaches = found[nic.name]
        known = int(speed) if speed.isdigit() else nic.speed
        return replace(nic, link=link == "1", speed=known, reaches=reaches)

    nics = tuple(probed(nic) if nic.name in found else nic for nic in hardware.nics)
    return replace(hardware, nics=nics)


def probe(host: Host, hardware: Hardware, address: IPv4Address, vms: VmNetwork | None) -> Hardware:
    """Probe a host's spare NICs. If the probe fails, none qualifies and VMs share the mgmt NIC."""
    if not (command := script(hardware, address, vms)):
        return hardware
    return with_answer(hardware, host.run(command, timeout=SECONDS, check=False).stdout)
