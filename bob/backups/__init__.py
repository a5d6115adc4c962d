"""Backups of the whole cloud in a restic repository outside it (ADR 32)."""
