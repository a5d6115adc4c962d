"""The InfluxDB store of one server."""
