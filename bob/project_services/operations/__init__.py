"""The operations on the projects' services."""
