"""Transactions: reads, buffered writes, constraints, commit and certification.

This package may import `schema`. Within `engine`, it may import `mvcc`, `log`.
"""
