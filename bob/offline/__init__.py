"""Offline bundles: one archive with all that an installation would otherwise download."""
