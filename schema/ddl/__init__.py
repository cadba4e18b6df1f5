"""The parser for DDL statements and schema files.

Within `schema`, it may import `sqlstate`, `errors`, `base`, `values`, `types`, `model`, `changes`.
"""
