"""The robot: the leader-elected controller that runs operations and reconciles the cluster."""
