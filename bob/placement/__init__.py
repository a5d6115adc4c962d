"""Changes to host groups, and the autoscaling of APIs."""
