"""Setup and administration of both tunnel ends. The daemons are in the package `tunnel`."""
