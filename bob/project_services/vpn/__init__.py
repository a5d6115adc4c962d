"""IPsec to other sites, and WireGuard for users' devices (ADR 40)."""
