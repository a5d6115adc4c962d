"""The hosts' logs, and the support bundle."""
