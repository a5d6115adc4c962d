# Fills in the interface that has the host's address, which Nomad does not provide.
# Do not put braces around variables here: Nomad would interpolate them.
cd "$NOMAD_TASK_DIR" || exit
interface=$(ip -4 -oneline address show | awk -v own="$HOST_ADDRESS" \
    '{ split($4, part, "/"); split(own, host, ":") } part[1] == host[1] { print $2; exit }')
[ -n "$interface" ] || { echo "no interface has $HOST_ADDRESS" >&2; exit 1; }
sed "s/INTERFACE/$interface/" keepalived.conf > ready.conf
