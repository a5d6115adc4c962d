# A replaced MDS tries to restart itself, but can no longer read its key: Nomad restarts it.
set -eu
umask 077
cd "$NOMAD_SECRETS_DIR"
cat /etc/ceph/ceph.conf keys.conf >ceph.conf
exec ceph-mds -f --conf "$PWD/ceph.conf" --id "m$NOMAD_ALLOC_INDEX" --setuser ceph --setgroup ceph \
  --keyring "" --mds-cache-memory-limit "$1"M
