[ -e keepalived.pid ] || exit 0
if grep -q vrrp_instance ready.conf; then
    # An invalid configuration is not loaded. keepalived keeps the previous one, and the health
    # check fails: with outdated peers, two hosts may hold the VIP.
    if ! reason=$(keepalived --config-test --use-file="$PWD/ready.conf" 2>&1); then
        echo "keepalived rejects its new configuration: $reason" >rejected
        exit 1
    fi
    rm -f rejected
    kill -HUP "$(cat keepalived.pid)"
else
    # keepalived releases the VIP, and the restarted task waits for a new one to be configured.
    kill "$(cat keepalived.pid)"
fi
