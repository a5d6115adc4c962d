"""`bob verify`: an acceptance test of a site's hardware and settings.

- `__main__`: the probes that run on a host; `frames` implements the network probe.
- `sense`: runs the probes over SSH.
- `decide`: turns their output into results. Pure.
- `guest`: the checks that need a VM.
- `run`: runs all checks in order.
"""
