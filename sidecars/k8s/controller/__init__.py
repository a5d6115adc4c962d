"""A cluster's controller, which joins its nodes, Services and volumes to OpenStack."""
