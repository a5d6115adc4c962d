#!/usr/bin/env bash
# Builds the reduced cloud in the sandbox NAME: three hosts with Ceph, Galera and nova-compute, but
# one network, one server, and one instance of RabbitMQ and of each API. With --network-services it
# has three servers, so that routers can fail over, and all network services for projects. With
# --storage-services it has three servers, S3, shares and encryption, and with --k8s Kubernetes.
# --three-servers adds no service. Further options go to `bob sandbox up`.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$PWD/.venv/bin:$PATH"
usage="usage: $0 NAME [--three-servers | --network-services | --storage-services | --k8s]"
name=${1:?$usage}
images=(cinder compute glance keystone mariadb neutron nova placement rabbitmq)
features=()
case ${2-} in
--network-services)
  images+=(barbican compute-extras neutron-extras octavia)
  features=(lb port-forwarding firewall qos vpn)
  ;;
--storage-services) images+=(barbican) features=(s3 shares encryption) ;;
--k8s) images+=(barbican octavia) features=(k8s) ;;
'' | --three-servers) ;;
*) echo "$usage" >&2 && exit 2 ;;
esac

bob images build "${images[@]}" >/dev/null # first, so that the hosts start with their layers
inventory=$(bob sandbox up --name "$name" --reduced "${@:3}")
bob images push "${images[@]}" --sandbox "$name" >/dev/null
[ -z "${2-}" ] || sed -i 's/^servers: 1$/servers: 3/; /^single_server:/d' "$inventory"
bob init -f "$inventory" --yes
bob deploy cloud --reduced --cluster "$name" --yes
[ -z "${features[*]}" ] || bob deploy "${features[@]}" --cluster "$name" --yes
