"""One file per kind of fault. The registry discovers each one and it becomes a command."""
