"""The load balancer's certificate from an ACME CA, like Let's Encrypt or step-ca."""
