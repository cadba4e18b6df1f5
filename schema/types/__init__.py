"""SQL types, their conversions and their binary encoding.

Within `schema`, it may import `sqlstate`, `errors`, `base`, `values`.
"""
