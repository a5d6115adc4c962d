"""Troubleshooting tools: host logs, remote commands and the support bundle."""
