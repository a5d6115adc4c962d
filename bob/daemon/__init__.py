"""Shared code of Bob's daemons: threads, systemd notifications, metrics and a Consul check."""
