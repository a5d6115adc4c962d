"""`bob upgrade cloud`: new images of the same OpenStack release, or the next release."""
