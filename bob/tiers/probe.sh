# Tests a mounted export, and prints its block size, its blocks and its free blocks.
#   probe.sh DIRECTORY OWNER HOST [prepare]
set -eu
export LC_ALL=C
home=$1 owner=$2 host=$3
fail() { echo "$1" >&2; exit 1; }

if [ "${4-}" = prepare ]; then
  mkdir -p "$home"
  [ -s "$home/owner" ] || [ -n "$(ls -A -I owner "$home")" ] || echo "$owner" >"$home/owner"
fi
found=$(cat "$home/owner")
[ "$found" = "$owner" ] || fail "its directory bob belongs to another cluster or tier"
if [ "${4-}" = prepare ]; then
  # The ids are those of Glance and Cinder in their images, and of Debian's group libvirt-qemu.
  { install -d -o 0 -m 711 "$home" &&
    install -d -g 64055 -m 710 "$home/instances" &&
    install -d -o 42415 -m 700 "$home/images" &&
    install -d -o 42407 -g 64055 -m 710 "$home/volumes" &&
    install -d -m 700 "$home/hosts"; } || fail "root cannot change owners: export it with no_root_squash"
  setpriv --reuid=42407 --regid=42407 --clear-groups test -w "$home/volumes" ||
    fail "only root can enter it: chmod 755 its top directory"
fi
dd if=/dev/urandom of="$home/hosts/$host" bs=4k count=1 conv=fsync status=none
flock -n -E 0 "$home/hosts/$host" true # QEMU needs locks
stat -f -c '%S %b %a' "$home"
