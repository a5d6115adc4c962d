"""Restarts a VM whose QEMU has crashed while its host is in service.

The restart is a hard reboot through Nova, which refuses it during a migration or an evacuation, and
whose nova-compute does not run on a fenced host.
"""
