"""Other people's clients against a sandbox cloud."""
