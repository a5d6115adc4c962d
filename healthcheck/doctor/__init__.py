"""`bob doctor`: the findings of all nodes and of the cluster in one list, with fixes.

Normally these are the findings that the nodes recorded in Consul. If Consul is down, the command
falls back on what it can observe directly: which hosts respond, and what each server reports.
"""
