"""The operations of metering."""
