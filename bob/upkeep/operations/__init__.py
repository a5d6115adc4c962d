"""Cluster-wide operations. Each module exports its `bob.operations.kind.Kind` as `KIND`."""
