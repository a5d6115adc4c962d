"""The web console's actions, their authorization and the audit log."""
