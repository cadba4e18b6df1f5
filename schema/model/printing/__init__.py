"""Prints definitions as DDL, and describes their differences. :mod:`exdbsql.schema.model.script` orders the DDL."""
