"""The robot's cluster-wide duties. Each module exports its `DUTY`."""
