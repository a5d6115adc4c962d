"""Storage tiers: Ceph pools, NFS exports and arrays, each a Cinder back end and volume type."""
