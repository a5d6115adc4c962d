"""Start-up and failover of Redis."""
