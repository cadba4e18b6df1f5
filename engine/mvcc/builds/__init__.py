"""The builds of a table in memory, which :mod:`exdbsql.engine.builds` runs. It may import what `mvcc` may import."""
