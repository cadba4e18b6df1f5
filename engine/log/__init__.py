"""The write-ahead log and its redo records.

This package may import `schema`. Within `engine`, it may import `mvcc`.
"""
