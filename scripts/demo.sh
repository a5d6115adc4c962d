#!/usr/bin/env bash
# Runs the README's commands on three emulated hosts, ending with an SSH login to a VM. CPUS=1
# limits the hosts to one core. `demo.sh token` deploys only Keystone and the demo service, and ends
# by fetching a token.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$PWD/.venv/bin:$PATH"
name=demo

# Build the images here rather than on a host: they are cached, and preloaded into sandbox hosts.
images=(keystone mariadb)
[ "${1:-}" = token ] || images+=(cinder compute glance neutron nova placement rabbitmq)
bob images build "${images[@]}" >/dev/null

folder=$(dirname "$(bob sandbox up --name "$name" --nodes 3 ${CPUS:+--cpus "$CPUS"})")
read -r hosts < <(bob sandbox status --name "$name" -o json | python3 -c '
import json, sys
found = json.load(sys.stdin)
hosts = ["root@" + node["addresses"]["mgmt"] for node in found["nodes"]]
print(*hosts)')

echo "\$ bob init $hosts"
# shellcheck disable=SC2086 # one word for each host
bob init $hosts --cluster "$name" --key "$folder/ssh/id_ed25519" --file "$folder/found.yaml" --yes
if [ "${1:-}" = token ]; then
  bob deploy demo keepalived keystone --yes
  eval "$(bob shellenv --openstack)"
  python3 scripts/login.py
  exec bob ui
fi

echo
echo "\$ bob deploy cloud --without horizon --no-test-vm"
bob deploy cloud --without horizon --no-test-vm --yes
launch=(bob launch --memory 512MB --disk 4 --key "$folder/ssh/id_ed25519")
echo "\$ ${launch[*]}"
login=$("${launch[@]}" | tee >(cat >&2) | sed -n 's/^  ssh //p')
# shellcheck disable=SC2086,SC2016 # $login is several words; the VM expands the command
ssh -q -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null $login \
  'echo "$(hostname) says: $(uname -sr), $(uptime -p)"'
cat <<END

Look around: .venv/bin/bob --help. As OpenStack's admin: eval "\$(.venv/bin/bob shellenv --openstack)"
Add Horizon: .venv/bin/bob deploy horizon
Fail a host and measure the downtime: .venv/bin/bob rehearse n2
Remove it: .venv/bin/bob sandbox down --name $name
END
echo
bob ui
