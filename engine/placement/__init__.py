"""Decides which tables are in memory and which are on disk, and moves them.

This package may import `schema`. Within `engine`, it may import `builds`, `mvcc` and `disk`.
"""
