# Runs HAProxy in master-worker mode, which starts a new worker next to the old one on reload.
cd "$NOMAD_TASK_DIR" || exit
mkdir -p -m 700 "$(dirname "$ADMIN_SOCKET")" || exit
# Load a copy, so that later changes can be compared with what is running.
{ cat haproxy.cfg && echo "# $(cat "$NOMAD_SECRETS_DIR"/*.pem | cksum)"; } >loaded.cfg || exit
# After a reboot the old PID may belong to another process, which reload.sh would signal.
rm -f haproxy.pid stopping
# Poll for changes until HAProxy exits. Nomad skips the change script while the task is starting,
# and does not retry one that timed out on a busy host.
rm -f checked
( (while sleep 3 && kill -0 $$; do
    [ checked -nt haproxy.cfg ] && [ checked -nt "$NOMAD_SECRETS_DIR/public.pem" ] ||
        { touch checking && sh -c "$RELOAD" && mv checking checked; }
done) 2>/dev/null & )
# Repeat the stop signal until HAProxy exits: it drops one that arrives during a start or reload.
stop() {
    touch stopping
    while kill "-$1" "$master"; do sleep 0.2; done 2>/dev/null
    wait "$master"
    exit $?
}
setpriv --pdeathsig TERM haproxy -W -db -p haproxy.pid -f loaded.cfg &
master=$!
trap 'stop USR1' USR1
trap 'stop TERM' TERM INT
wait "$master"
