"""Bare-metal machines, provisioned by Ironic."""
