"""Database operations. Each module exports a `KIND`."""
