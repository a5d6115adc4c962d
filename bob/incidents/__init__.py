"""The record of host failures: the proof, what Bob did, and each VM's downtime."""
