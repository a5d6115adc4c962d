"""Reverse SSH tunnels for managing a cluster behind NAT from outside.

The cluster dials out, and the manager's requests come back through that connection. `manager` is
the listening end, on the manager's host. `node` runs next to HAProxy on the cluster's nodes. Both
use only Python and OpenSSH, so they run where Bob is not installed.
"""
