"""The operations behind `bob metal`."""
