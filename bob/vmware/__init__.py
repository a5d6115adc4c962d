"""Registered vCenters: their inventory, actions on their VMs, and imports in bulk.

Only `items`, `records` and `report` can be imported without loading pyvmomi.
"""
