"""Host failure records: the proof of fencing, Bob's actions, and each VM's downtime."""
