#!/usr/bin/env bash
# The whole product in one go: three emulated hosts that `bob init` is only told the addresses of,
# first services, a token of Keystone, and then a cloud, up to the answer of a virtual machine.
# `demo.sh token` ends with the token. CPUS=1 limits the hosts to one core.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$PWD/.venv/bin:$PATH"
name=demo

folder=$(dirname "$(bob sandbox up --name "$name" --nodes 3 ${CPUS:+--cpus "$CPUS"})")
read -r shared hosts < <(bob sandbox status --name "$name" -o json | python3 -c '
import json, sys
found = json.load(sys.stdin)
hosts = ["root@" + node["addresses"]["mgmt"] for node in found["nodes"]]
print(found["shared_address"], *hosts)')
# A host would build them, in some minutes. This machine keeps what it has built for the next time.
bob images build keystone mariadb >/dev/null

echo "\$ bob init $hosts"
# shellcheck disable=SC2086 # one word for each host
bob init $hosts --cluster "$name" --key "$folder/ssh/id_ed25519" --file "$folder/found.yaml" --yes
bob deploy demo keepalived keystone --yes
bob op ls
bob status
echo
eval "$(bob shellenv --openstack)"
python3 scripts/login.py
[ "${1:-}" != token ] || exec bob ui

bob images build cinder compute glance horizon neutron nova placement rabbitmq >/dev/null
echo
echo "\$ bob deploy cloud"
bob deploy cloud --yes
launch=(bob launch --memory 512MB --disk 4 --key "$folder/ssh/id_ed25519")
echo "\$ ${launch[*]}"
login=$("${launch[@]}" | tee >(cat >&2) | sed -n 's/^  ssh //p')
# shellcheck disable=SC2086,SC2016 # several words; the machine fills in what it says
ssh -q -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null $login \
  'echo "$(hostname) says: $(uname -sr), $(uptime -p)"'
cat <<END

Look around: .venv/bin/bob --help. As OpenStack's admin: eval "\$(.venv/bin/bob shellenv --openstack)"
Horizon: https://$shared/horizon/ (its CA: .venv/bin/bob certificate ca)
Fail a host and measure the downtime: .venv/bin/bob rehearse n2
Remove it: .venv/bin/bob sandbox down --name $name
END
echo
bob ui
