"""DDL on partition trees. `recursion` turns a statement into steps, each of which is ordinary DDL on one table.

The package imports the same layers as `exdbsql.schema.changes`. It is loaded when a statement first meets a partition.
"""
