"""The compute node's side: lease renewal, watchdog feeding and self-fencing.

The node can kill all its VMs within seconds, whatever else hangs.
"""
