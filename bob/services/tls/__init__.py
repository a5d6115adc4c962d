"""Certificates of services, and the HTTPS endpoint that users reach."""
