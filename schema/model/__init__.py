"""The data dictionary: immutable definitions of tables, indexes, views and sequences.

Within `schema`, it may import `sqlstate`, `errors`, `base`, `values`, `types`.
"""
