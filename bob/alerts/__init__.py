"""Alerts: the leader turns causes into messages, and delivers them to the operator's targets."""
