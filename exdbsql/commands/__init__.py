"""Utility statements: transaction control, SET, SHOW, PREPARE, cursors and cluster commands.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `common`, `replication`.
"""
