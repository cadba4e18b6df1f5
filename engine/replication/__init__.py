"""Snapshots of replicated tables and the exchange of DISTRIBUTED rows.

This package may import `schema`. Within `engine`, it may import `mvcc`, `log`, `txn`, `ddl`.
"""
