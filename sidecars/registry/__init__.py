"""The image registry and its replication."""
