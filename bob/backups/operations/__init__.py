"""The robot's operations on backups."""
