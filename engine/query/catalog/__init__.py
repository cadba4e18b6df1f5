"""The system catalogs: pg_catalog and information_schema.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `functions`.
"""
