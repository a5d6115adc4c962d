# Packs this container into a kernel and a ramdisk for network boot, and serves both over HTTP.
set -eu
files=/srv/netboot top=/srv/top
mkdir -p "$files" "$top/etc"
(cd "$top" && mkdir -p dev proc sys run tmp)
install -m 755 /local/init.sh "$top/init"
# Replace these files: the container's copies come from the host.
echo agent > "$top/etc/hostname"
echo '127.0.0.1 localhost agent' > "$top/etc/hosts"
: > "$top/etc/resolv.conf"

pack() {
    cpio --quiet --create --format=newc
}

cp /boot/vmlinuz-* "$files/kernel"
{
    cd /
    find bin sbin lib lib64 etc opt root usr var -xdev \
        ! -path etc/hostname ! -path etc/hosts ! -path etc/resolv.conf | pack
    cd "$top"
    find . | pack
} | zstd --quiet -T0 -o "$files/ramdisk.new"
mv "$files/ramdisk.new" "$files/ramdisk"
echo OK > "$files/healthcheck"
exec busybox httpd -f -p "$NOMAD_ADDR_files" -h "$files"
