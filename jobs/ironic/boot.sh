# Serves DHCP and TFTP to boot bare-metal nodes, each with the address that Neutron reserved for it.
# Other clients are ignored, since the network may have another DHCP server.
set -eu
home=$1
mkdir -p "$home/dhcp/hosts" "$home/dhcp/options" "$home/tftp"
trap 'kill "$server"; exit' TERM INT

state() {
    cat "$home"/dhcp/hosts/* "$home"/dhcp/options/* 2>/dev/null | cksum
}

# Run as Ironic's user, which owns these files, with minimal capabilities.
chown -R 42422:42422 "$home/dhcp" "$home/tftp"
rights=+net_admin,+net_bind_service,+net_raw
seen=$(state)
setpriv --reuid=42422 --regid=42422 --clear-groups --inh-caps="$rights" --ambient-caps="$rights" \
    dnsmasq --keep-in-foreground --conf-file=/dev/null --log-facility=- --log-dhcp --port=0 \
    --bind-interfaces --listen-address="$NOMAD_IP_dhcp" \
    --dhcp-range="$NOMAD_IP_dhcp,static" --dhcp-ignore=tag:!known --dhcp-match=set:ipxe,175 \
    --dhcp-hostsfile="$home/dhcp/hosts" --dhcp-optsfile="$home/dhcp/options" \
    --dhcp-leasefile="$home/dhcp/leases" --dhcp-option=option:router --dhcp-option=option:dns-server \
    --enable-tftp --tftp-root="$home/tftp" &
server=$!
while kill -0 "$server" 2>/dev/null; do
    sleep 1
    now=$(state)
    [ "$now" = "$seen" ] || kill -HUP "$server"
    seen=$now
done
wait "$server"
