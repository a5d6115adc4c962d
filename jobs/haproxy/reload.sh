# Runs in the task's folder after haproxy.cfg was written. Which instance is in which slot is no
# reason to reload: hapsync has told the worker already. loaded.cfg is what haproxy reads.
cd "$NOMAD_TASK_DIR" || exit
layout() { sed 's/^\(  server [st][0-9]*\) .*/\1/' "$1"; }
workers() { cat "/proc/$master/task/$master/children"; }
# haproxy loses a signal that comes while it reloads: one at a time.
exec 9>reload.lock && flock 9 || exit
# haproxy.cfg may change at any moment, also back to what it was: only the copy is looked at.
# Not cp: it refuses a file that is replaced while it opens it.
# The checksum makes a new certificate a change, too.
{ cat haproxy.cfg && echo "# $(cat "$NOMAD_SECRETS_DIR"/*.pem | cksum)"; } >next.cfg || exit
[ "$(layout next.cfg)" != "$(layout loaded.cfg)" ] || exit 0
# The first change may come before haproxy has its first worker. The file is empty for a moment.
for _ in $(seq 50); do
    master=$(cat haproxy.pid 2>/dev/null)
    before=${master:+$(workers)}
    [ -z "$before" ] || break
    sleep 0.1
done
[ -n "$before" ] && haproxy -c -q -f next.cfg || exit
# With this line it differs from every haproxy.cfg: until a new worker has it, it is loaded again.
{ cat next.cfg && echo "# not loaded yet"; } >written.cfg && mv written.cfg loaded.cfg || exit
for look in $(seq 100); do
    [ $((look % 20)) != 1 ] || kill -USR2 "$master" || exit
    sleep 0.1
    for worker in $(workers); do
        case " $before " in *" $worker "*) ;; *) exec mv next.cfg loaded.cfg ;; esac
    done
done
exit 1
