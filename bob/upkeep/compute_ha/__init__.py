"""Operation steps that apply the inventory's `compute_ha` section."""
