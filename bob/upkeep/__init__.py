"""Upkeep of a running cluster: key rotation, backups, upgrades, settings and quorum recovery."""
