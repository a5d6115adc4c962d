"""The checks that each node runs on itself and its neighbours."""
