"""`bob network trace`: follows a connection through Neutron's configuration."""
