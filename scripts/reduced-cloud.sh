#!/usr/bin/env bash
# Builds the reduced cloud in the sandbox NAME: three hosts with Ceph, Galera and nova-compute, but
# one network, one server, and one instance of RabbitMQ and of each API.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$PWD/.venv/bin:$PATH"
name=${1:?usage: reduced-cloud.sh NAME}
images=(cinder compute glance keystone mariadb neutron nova placement rabbitmq)

bob images build "${images[@]}" >/dev/null # first, so that the hosts start with their layers
inventory=$(bob sandbox up --name "$name" --reduced)
bob images push "${images[@]}" --sandbox "$name" >/dev/null
bob init -f "$inventory" --yes
bob deploy cloud --reduced --cluster "$name" --yes
