"""Kubernetes clusters for projects (ADR 44)."""
