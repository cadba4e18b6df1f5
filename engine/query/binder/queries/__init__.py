"""Binds queries and their clauses.

This package may import what `binder` may import.
"""
