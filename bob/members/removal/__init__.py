"""Permanent removal of a node: safety checks, steps, and cleanup of its traces."""
