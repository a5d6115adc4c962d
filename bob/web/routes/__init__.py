"""Routes parse, call and render."""
