"""SQL types and values, the data dictionary, the DDL parser and the error classes.

This is the lowest layer. It imports no other package of exdbsql.
"""
