"""Predicts a failure's effects by running the robot's and compute HA's logic on live state."""
