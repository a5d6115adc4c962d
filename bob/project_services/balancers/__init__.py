"""`bob lb`: load balancers through Octavia's API. Its provider is in `sidecars/octavia`."""
