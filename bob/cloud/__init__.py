"""Deploys and upgrades OpenStack as a whole, and provides what users need to launch a VM."""
