"""Asks the hosts' management controllers (BMCs), and switches hosts off and on.

power     what the leader sees: ask, read later what was answered, and whose BMC it was
session   one login at one BMC: the end that has the deadlines
child     the other end, a process of its own, since the library behind it may hang for ever
redfish   the child's other protocol, beside IPMI
"""
