"""Duties of the robot for the firewall."""
