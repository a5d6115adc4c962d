"""Utilities for the local machine: subprocesses, its Debian mirror and cached directories.

Keep this file free of imports: each emulated host's mainboard process uses the package and must
stay small.
"""
