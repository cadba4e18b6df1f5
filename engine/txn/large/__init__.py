"""Transactions that write more than memory should hold. docs/engine.md describes their path.

This package may import what `engine.txn` may.
"""
