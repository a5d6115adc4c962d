"""Projects and their users."""
