"""Builds a cluster's inventory by inspecting the hosts that an operator names.

- `targets`: resolves host arguments to addresses and SSH logins.
- `hardware`: inspects a host over SSH and returns an immutable report.
- `cabling`: checks whether a spare NIC reaches the VM network.
- `zones`: works out which hosts share a rack.
- `decide`: turns the reports into a proposal, or a list of all obstacles. Pure.
- `addresses`: proposes an unused mgmt range and probes it from the hosts.
- `writing`: renders the proposal as a commented inventory file.
"""
