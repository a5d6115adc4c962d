"""The robot's duties for services. Each module exports a `DUTY`."""
