"""OpenStack releases, as data. See `bob.releases`."""
