"""The parser for DDL statements and schema files."""
