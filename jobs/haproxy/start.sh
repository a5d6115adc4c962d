# Execs HAProxy in master-worker mode, which starts a new worker next to the old one on reload.
cd "$NOMAD_TASK_DIR" || exit
mkdir -p -m 700 "$(dirname "$ADMIN_SOCKET")" || exit
# Load a copy, so that later changes can be compared with what is running.
{ cat haproxy.cfg && echo "# $(cat "$NOMAD_SECRETS_DIR"/*.pem | cksum)"; } >loaded.cfg || exit
# After a reboot the old PID may belong to another process, which reload.sh would signal.
rm -f haproxy.pid
# Poll for changes until HAProxy exits. Nomad skips the change script while the task is starting,
# and does not retry one that timed out on a busy host.
rm -f checked
( (while sleep 3 && kill -0 $$; do
    [ checked -nt haproxy.cfg ] && [ checked -nt "$NOMAD_SECRETS_DIR/public.pem" ] ||
        { touch checking && sh -c "$RELOAD" && mv checking checked; }
done) 2>/dev/null & )
exec haproxy -W -db -p haproxy.pid -f loaded.cfg
