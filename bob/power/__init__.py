"""Switching the whole site off and on."""
