"""Execution of DDL against stored tables.

This package may import `schema`. Within `engine`, it may import `mvcc`, `log`, `txn`.
"""
