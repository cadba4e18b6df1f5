"""Parsed DDL. :mod:`exdbsql.schema.ddl` produces it, and :mod:`exdbsql.schema.changes` applies it to a dictionary."""
