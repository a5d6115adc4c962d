#!/usr/bin/env bash
# Builds the reduced cloud in the sandbox NAME: three hosts with Ceph, Galera and nova-compute, but
# one network, one server, and one instance of RabbitMQ and of each API. With --network-services it
# has three servers, so that routers can fail over, and all network services for projects.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$PWD/.venv/bin:$PATH"
name=${1:?usage: reduced-cloud.sh NAME [--network-services]}
network=${2-}
images=(cinder compute glance keystone mariadb neutron nova placement rabbitmq)
[ -z "$network" ] || images+=(barbican compute-extras neutron-extras octavia)

bob images build "${images[@]}" >/dev/null # first, so that the hosts start with their layers
inventory=$(bob sandbox up --name "$name" --reduced)
bob images push "${images[@]}" --sandbox "$name" >/dev/null
[ -z "$network" ] || sed -i 's/^servers: 1$/servers: 3/; /^single_server:/d' "$inventory"
bob init -f "$inventory" --yes
bob deploy cloud --reduced --cluster "$name" --yes
[ -z "$network" ] || bob deploy lb port-forwarding firewall qos vpn --cluster "$name" --yes
