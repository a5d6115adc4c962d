"""Predicts a failure by running the decisions of the robot and of compute HA on the live state."""
