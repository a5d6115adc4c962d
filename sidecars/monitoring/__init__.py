"""The relay: accepts writes, buffers them on disk, and replicates them to every InfluxDB store."""
