"""`bob verify`: an acceptance test of a site's hardware and settings.

__main__   the probes that run on a host; `frames` is the one for its networks
sense      runs them by SSH
decide     their answers -> results; pure
guest      what needs a VM
run        all of it, in order
"""
