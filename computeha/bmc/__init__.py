"""Power status and power control through the hosts' BMCs.

power     the leader's asynchronous interface, and verification of each BMC's host
session   the parent side of one BMC session, which enforces the timeouts
child     the child side, a separate process because pyghmi may hang indefinitely
redfish   the child's Redfish client, the alternative to IPMI
"""
