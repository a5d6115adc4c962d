"""Safety checks and steps for taking a node out of service."""
