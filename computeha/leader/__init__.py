"""The part of one server, elected by a lock: who is lost, fence, proof, and the way back.

loop        its thread, which starts a term at each election
term        the cycle of one term: sense, decide, store, act

network_state  who was heard when, and what is said of a host on each network -> up, down or unknown
situation      all that is known of a host: also what proves its VMs dead, and how many are lost
evaluate       everything that was read -> the situation of each host
decide         one host's situation -> its next record, and what a record wants done

evacuator   carries out the plans of `computeha.evacuation`, on a thread of its own
store       the KV as the leader uses it: hosts, records, orders, logins to Nova and BMCs
"""
