"""Fencing through Ceph: the leader blocklists a failed host and verifies enforcement.

blocklist   the asynchronous interface, and the known state of the blocklist
child       one request, run by the host's Python, which has the Ceph bindings

The Ceph user has minimal capabilities (`CAPS`): it can only read the cluster map, read and change
the blocklist, mark OSDs down, and look up objects in an empty namespace. Its key must be in
`KEYRING` (root, 0600) on every server.
"""

USER = "client.computeha"
KEYRING = "/etc/ceph/ceph.client.computeha.keyring"
NAMESPACE = "computeha"
CAPS = {
    "mon": "allow service mon r, allow service osd r, allow command 'osd blocklist', "
    "allow command 'osd down'",
    "osd": f"allow r namespace={NAMESPACE}",
}
