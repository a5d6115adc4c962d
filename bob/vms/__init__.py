"""Launches and manages VMs through OpenStack's APIs, for operators and project members."""
