"""Tear down a whole cluster: wipe every host and archive the secrets."""
