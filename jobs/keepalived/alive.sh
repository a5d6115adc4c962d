# Health check: the configuration was accepted and, if there is a VIP, the VRRP process is running.
cd "$NOMAD_TASK_DIR" || exit
! cat rejected 2>/dev/null || exit 2
! grep -q vrrp_instance ready.conf || kill -0 "$(cat vrrp.pid)"
