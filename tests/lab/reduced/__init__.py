"""Tests that share one reduced cloud."""
