"""Buckets in Ceph's object gateway, with Keystone's EC2 credentials as keys."""
