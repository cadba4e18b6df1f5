"""SQL tokens, identifiers and the boundaries of statements."""
