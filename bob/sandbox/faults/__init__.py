"""Fault injection for sandboxes.

- `kinds/`: one file per kind of fault; adding a file adds the fault and its command
- `base.py`: the `Fault` base class
- `registry.py`: discovery of the kinds
- `store.py`: faults.json, the list of active faults
- `actions.py`: inject, clear, list
- `switch.py`, `processes.py`, `wire.py`: frame filters and links, host processes, latency

How a power cycle of the host affects each kind:

- `power` off lasts until the host is powered on.
- `nic`, `pair`, `loss`, `delay` and `network` persist, because the switch keeps the host's ports.
- `bmc` persists, because a BMC has its own power.
- `hang`, `process` and `disk` are cleared, because they live in the running operating system.
"""
