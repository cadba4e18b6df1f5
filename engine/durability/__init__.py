"""Checkpoints and crash recovery.

This package may import `schema`. Within `engine`, it may import `mvcc`, `txn`, `ddl`, `log`, `replication`, `database`.
"""
