"""The operation of `bob rotate ca`."""
