"""Upgrades: stage new program versions on the running nodes, then activate them one at a time."""
