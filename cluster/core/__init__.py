"""Consensus: Raft with ranks, without I/O.

This package may import `schema`.
"""
