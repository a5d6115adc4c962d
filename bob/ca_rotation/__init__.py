"""Rotates all CAs of a running cluster."""
