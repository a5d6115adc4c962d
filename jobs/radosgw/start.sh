# Runs in its own mount namespace: the gateway has no option for the CA of Keystone.
set -eu
umask 077
cd "$NOMAD_SECRETS_DIR"
mount --bind ca.pem /etc/ssl/certs/ca-certificates.crt
cat /etc/ceph/ceph.conf radosgw.conf >ceph.conf
exec radosgw -f --conf "$PWD/ceph.conf" --name client.rgw --setuser ceph --setgroup ceph
