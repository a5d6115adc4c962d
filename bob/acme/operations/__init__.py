"""The operation that orders an ACME certificate."""
