"""The robot's operation that switches the site off."""
