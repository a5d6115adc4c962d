"""The service catalogue: package data only, no logic. See README.md in this directory."""
