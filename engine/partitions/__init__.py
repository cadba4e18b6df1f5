"""Finds the partition of a row, and the leaves of a partitioned table.

This package may import `schema`. Within `engine`, it may import `mvcc`.
"""
