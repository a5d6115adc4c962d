"""Replicated storage: Ceph, deployed and maintained by the robot."""
