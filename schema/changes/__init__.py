"""The effect of each DDL statement on a dictionary.

Within `schema`, it may import `sqlstate`, `errors`, `base`, `values`, `types`, `model`.
"""
