"""Translates the definitions of other SQL dialects with sqlglot."""
