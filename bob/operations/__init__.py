"""The operation engine: idempotent steps that a new leader can probe and resume."""
