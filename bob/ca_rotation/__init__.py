"""Replaces all of a cluster's CAs while it runs."""
