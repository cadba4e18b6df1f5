"""The path of a commit through the replicated log, and a node's durable state.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `common`.
"""
