"""Quorum changes: choosing the servers, and the steps that promote and demote a node.

`judge` holds pure queries on a `ClusterView`. Each step works on one node; the operations
`promote`, `demote` and `replace-server` combine them. `remove-node` also uses `RecordClient`,
`Retire`, `Settle` and `Refresh`.
"""
