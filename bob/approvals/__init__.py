"""Which requests need approval, their records, and the notices to approvers."""
