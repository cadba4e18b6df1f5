"""EXPLAIN: `tree` describes a plan as `nodes`, `formats` prints them, and `statement` makes the runnable statement.

This package may import all of `engine/query` except `open_query`.
"""
