"""Multi-version storage: tables, indexes, row versions and snapshots.

This package may import `schema`.
"""
