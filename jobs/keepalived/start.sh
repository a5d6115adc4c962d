# Wait for a VIP. Without one, keepalived would not start the VRRP process that it needs later.
until grep -q vrrp_instance ready.conf; do
    sleep 1
done
# Nomad derives a task's CPU weight from its small reservation. Without real-time priority,
# advertisements would then be late on a busy host, and the VIP would flap.
group=$(sed -n 's|^[^/]*\(/nomad.*\.keepalived\(\.scope\)\?\)$|\1|p' /proc/self/cgroup | head -n 1)
for weight in "/sys/fs/cgroup$group/cpu.weight" "/sys/fs/cgroup/cpu$group/cpu.shares"; do
    [ -z "$group" ] || [ ! -w "$weight" ] || echo 10000 >"$weight"
done
# After a reboot an old PID may belong to another process, and keepalived would exit, assuming that
# it is already running.
rm -f keepalived.pid vrrp.pid rejected
exec keepalived --dont-fork --log-console --vrrp --use-file="$PWD/ready.conf" \
    --pid="$PWD/keepalived.pid" --vrrp_pid="$PWD/vrrp.pid"
