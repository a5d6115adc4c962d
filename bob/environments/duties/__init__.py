"""The robot's duties for environments."""
