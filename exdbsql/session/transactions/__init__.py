"""A session's transactions: their state, modes, snapshots and commits.

This package may import what `session` may import.
"""
