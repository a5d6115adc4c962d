"""Container image recipes: package data without logic. See README.md in this directory."""
