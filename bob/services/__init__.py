"""Services: their desired state, placement and Nomad jobs."""
