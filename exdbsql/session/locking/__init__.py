"""A session's row, table and advisory locks, and the sequence values, IDs and notifications coordinated with them.

This package may import what `session` may import.
"""
