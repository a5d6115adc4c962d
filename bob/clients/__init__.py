"""Thin typed clients for the services Bob uses: timeouts, tokens, TLS, blocking reads."""
