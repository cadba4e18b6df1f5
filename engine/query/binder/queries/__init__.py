"""Binds queries and their clauses."""
