"""The duties of metering."""
