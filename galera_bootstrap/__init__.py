"""Recovers a Galera cluster after any outage: observe each node, decide, act.

Runs alongside MariaDB in each instance's container, so it has no third-party dependencies.
"""
