"""Bob's provider for Octavia: checks in the API, and a daemon that publishes load balancers."""
