"""A session's transactions: their state, modes and snapshots.

This package may import what `session` may import.
"""
