"""From the hosts that an operator names to the inventory of a cluster.

targets    what was typed -> where that is, and how to log in there
hardware   one look at a host by SSH: a script, and its answer as a frozen report
cabling    whether a spare NIC reaches the VMs' network
zones      which hosts share a rack
decide     reports -> a proposal, or everything that speaks against it; pure
addresses  a range of mgmt that nobody uses: proposed, and tried from the hosts
writing    the proposal as a commented file for people to keep
"""
