# Runs a program in an unpacked image, like systemd's RootDirectory=, except that mounts under /run
# propagate to the host. Router namespaces thus survive a restart of the program that created them.
# Usage, in a new mount namespace whose mounts are still shared: sh enter.sh ROOT CONFIG PROGRAM ...
set -eu
root=$1 config=$2
shift 2

# Keep all other mounts private to this namespace.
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
