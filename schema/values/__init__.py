"""Python classes and text formats of the SQL values that Python lacks.

Within `schema`, it may import `sqlstate`, `errors`, `base`.
"""
