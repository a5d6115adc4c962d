"""Tests on a cloud of three hosts that they share, made by the commands of the README."""
