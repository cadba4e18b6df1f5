"""Checkpoints and crash recovery.

This package may import `schema`. Within `engine`, it may import `mvcc`, `log`, `txn`, `ddl`, `replication`, `database`.
"""
