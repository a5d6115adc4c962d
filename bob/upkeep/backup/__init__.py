"""Back up a cluster's irreplaceable state to one encrypted file, and restore it."""
