"""The robot's schedule of backups and drills."""
