"""Binding and compilation of the expressions in tables, indexes and views.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`, `parser`, `semantics`, `binder`, `rules`, `codegen`, `filters`.
"""
