"""Schema migrations, health checks and patches that run in OpenStack's containers."""
