"""Form a new quorum from the survivors after permanently losing a majority of the servers.

Without a leader, the workstation runs the operation: over SSH, on all survivors together, with its
record in a local file. The last step copies that record to the history in the recovered Consul.
"""
