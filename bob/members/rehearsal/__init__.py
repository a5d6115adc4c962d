"""Rehearsal of a host failure: the steps, power control and the wait for evacuation."""
