"""The builds that :mod:`exdbsql.engine.builds` runs: their base classes, and those of a table in memory.

It may import what `mvcc` may import.
"""
