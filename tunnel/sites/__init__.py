"""The manager's page of all its clusters. It answers from memory, and never waits for one."""
