"""Backend updates and TCP proxies of the load balancer."""
