"""Templates for node and service configuration: package data without logic."""
