"""The robot's membership duties. Each module exports its `DUTY`."""
