"""The robot's part of namespaces with a Neutron port: hosts, ports and findings (ADR 39)."""
