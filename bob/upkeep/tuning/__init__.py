"""Apply settings that depend on the cluster's size to running nodes."""
