"""Finds what hangs on a live host, restarts it, and tells compute HA if that does not help.

daemons      which daemons are supervised, and how each is probed
tasks        the same for tasks of Nomad that have no health check
pings        one request in each daemon's protocol
decide       when a daemon is reported, restarted or given up (pure)
storage      I/O to Ceph from this host; `storage_child` holds the connection
paused_vms   VMs that QEMU has paused after an I/O error or a guest watchdog's timeout
supervisor   the threads, and the faults for compute HA
"""
