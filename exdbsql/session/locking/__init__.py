"""A session's row, table and advisory locks, and the sequence values that are drawn under them.

This package may import what `session` may import.
"""
