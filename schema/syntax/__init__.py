"""The SQL front end: text to a typed syntax tree (`nodes`), through `parse`.

This is the only package that imports sqlglot. It may import `schema.base`.
"""
