"""The ways in which hosts and networks fail. Each kind has a file of its own."""

from __future__ import annotations

from importlib import import_module

from tests.sim.computeha.ha_script import SCENARIOS, play

KINDS = ("networks", "hosts", "many", "leader", "nova", "proofs", "ceph", "vms", "faults")

for kind in KINDS:  # each of its functions registers itself
    import_module(f"tests.sim.computeha.ha_scenarios_{kind}")

__all__ = ["SCENARIOS", "play"]
