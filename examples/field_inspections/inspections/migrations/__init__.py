"""The initial schema and ten changes."""
