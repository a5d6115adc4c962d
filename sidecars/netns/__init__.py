"""Network namespaces with a Neutron port, and the programs that run in them (ADR 39)."""
