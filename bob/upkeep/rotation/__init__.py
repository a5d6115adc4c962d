"""Rotation of gossip keys, certificates and tokens in a running cluster."""
