"""The Nova side of recovery: evacuate or live-migrate a host's VMs, and return it to service.

Nova is unforgiving (measured with 33.0): a second evacuation of a VM breaks the first, `completed`
does not mean that the VM moved, and a host that starts too early destroys VMs that it should keep.
So each call is recorded before it is made, and Nova's own records are checked before any retry.
"""
