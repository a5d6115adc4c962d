"""The elected leader, which detects failed hosts, fences them, proves it, and readmits them.

loop           the leader's thread, which starts a term after each election
term           the cycle of one term: sense, decide, store, act
network_state  heartbeats and gossip -> up, down or unknown, per host and network
situation      all that is known about a host, including fencing proofs and storm limits
evaluate       a snapshot -> the situation of each host
decide         one host's situation -> its next record, and the actions that a record requires
evacuator      schedules the calls to Nova, on its own thread
nova_calls     executes the plans of `computeha.evacuation`
store          the leader's KV access: hosts, records, orders, Nova and BMC credentials
"""
