"""Optional services for projects: load balancers, port forwarding, firewalls, limits and VPN."""
