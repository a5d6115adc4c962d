"""The leader's work for people: runs approved requests, sends notices, and checks directories."""
