"""Metering: Nova's notifications, a ledger of what each VM had allocated, and bills."""
