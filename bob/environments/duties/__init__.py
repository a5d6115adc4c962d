"""What the robot does for environments by itself."""
