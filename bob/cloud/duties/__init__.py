"""What the robot does for the cloud on a schedule."""
