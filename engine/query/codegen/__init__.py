"""Code generation: from plans to Python functions.

A stream of rows becomes the clauses of a comprehension. Hash tables, groups and uncorrelated subqueries are
materialized by statements before it.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`, `parser`, `semantics`, `binder`, `rules`.
"""
