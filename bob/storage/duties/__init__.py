"""The robot's storage duties. Each module exports its `DUTY`."""
