"""Tempest, OpenStack's own test suite: `make tempest`."""
