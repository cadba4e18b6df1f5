"""Builds indexes and converted tables in short steps, beside other commits (R15).

It may import `mvcc` and `schema`. :mod:`exdbsql.engine.builds.builder` is the entry point.
"""
