"""Transactions that write more than memory should hold. docs/internals/engine.md describes their path.

This package may import what `engine.txn` may.
"""
