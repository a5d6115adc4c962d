"""On the leader: tell Ceph to refuse what a lost host writes, and see that it does.

blocklist   what Ceph was told and has answered
child       one question, asked by the Python of the host: Ceph's library belongs to that

The user may do nothing else: it can read the map of the cluster and the list, change the list, mark
OSDs down, and look for objects where there are none. `CAPS` are the rights to create it with, its
key belongs into `KEYRING` (root, 0600) on every server.
"""

USER = "client.computeha"
KEYRING = "/etc/ceph/ceph.client.computeha.keyring"
NAMESPACE = "computeha"
CAPS = {
    "mon": "allow service mon r, allow service osd r, allow command 'osd blocklist', "
    "allow command 'osd down'",
    "osd": f"allow r namespace={NAMESPACE}",
}
