"""Restarts hung daemons on a live host, and notifies compute HA if that does not help.

daemons      which daemons are supervised, and how each is probed
tasks        the same for Nomad tasks that have no health check
pings        one request in each daemon's protocol
decide       when to report, restart or give up on a daemon (pure)
storage      I/O to Ceph from this host; `storage_child` holds the connection
paused_vms   VMs that QEMU has paused after an I/O error or a guest watchdog's timeout
supervisor   the threads, and the faults for compute HA
"""
