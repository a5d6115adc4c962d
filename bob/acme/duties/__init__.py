"""The duty that renews the ACME certificate."""
