"""The update window, and automatic balancing."""
