"""The robot's database duties. Each module exports a `DUTY`."""
