"""The operations behind `bob host-group`, and the robot's autoscaling."""
