"""What all sidecars share: main loop, settings, logging, health endpoint, files, Consul."""
