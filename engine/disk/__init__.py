"""Ordered maps of bytes on disk. This is the only package that uses RocksDB.

This package may import `schema`, and nothing of `engine`.
"""
