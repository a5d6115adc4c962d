# Reloads HAProxy after haproxy.cfg is rendered; HAProxy itself reads the copy loaded.cfg. Changes
# to server slots need no reload, because hapsync has already applied them to the worker.
cd "$NOMAD_TASK_DIR" || exit
layout() { sed 's/^\(  server [st][0-9]*\) .*/\1/' "$1"; }
workers() { cat "/proc/$master/task/$master/children"; }
# A reload would restart a HAProxy that is stopping.
reload() { [ ! -e stopping ] && kill -USR2 "$master"; }
# Serialize reloads: HAProxy drops a signal that arrives during one.
exec 9>reload.lock && flock 9 || exit
# Work on a copy, since haproxy.cfg may change, or change back, at any time. cp would fail on a file
# that is replaced while being opened. The checksum makes a new certificate count as a change.
{ cat haproxy.cfg && echo "# $(cat "$NOMAD_SECRETS_DIR"/*.pem | cksum)"; } >next.cfg || exit
[ "$(layout next.cfg)" != "$(layout loaded.cfg)" ] || exit 0
# The first change may precede HAProxy's first worker, and the PID file is briefly empty.
for _ in $(seq 50); do
    master=$(cat haproxy.pid 2>/dev/null)
    before=${master:+$(workers)}
    [ -z "$before" ] || break
    sleep 0.1
done
[ -n "$before" ] && haproxy -c -q -f next.cfg || exit
# The marker line makes the comparison above fail, so the reload is retried until a new worker runs.
{ cat next.cfg && echo "# not loaded yet"; } >written.cfg && mv written.cfg loaded.cfg || exit
for look in $(seq 100); do
    [ $((look % 20)) != 1 ] || reload || exit
    sleep 0.1
    for worker in $(workers); do
        case " $before " in *" $worker "*) ;; *) exec mv next.cfg loaded.cfg ;; esac
    done
done
exit 1
