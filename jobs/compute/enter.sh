# Runs a program in an image, like systemd's RootDirectory=, but what it mounts in /run is there for all:
# the namespaces of routers outlive the program that makes them, and the next one finds them.
#   sh enter.sh ROOT CONFIG PROGRAM ...    in a mount namespace of its own, with the mounts still shared
set -eu
root=$1 config=$2
shift 2

# Everything else is seen in here alone.
mount --make-private "$(findmnt --noheadings --output TARGET --target "$root")"
mount --rbind "$root" "$root"
mount --make-private "$root"
for place in /dev /proc /sys /run /var/lib/neutron; do
  mkdir -p "$root$place"
  mount --rbind "$place" "$root$place"
done
mkdir -p "$root/etc/bob"
mount --bind "$config" "$root/etc/bob"
for file in /etc/hosts "$config/resolv.conf"; do
  place=$root/etc/${file##*/}
  [ -e "$place" ] || : >"$place"
  mount --bind "$file" "$place"
done
exec chroot "$root" "$@"
