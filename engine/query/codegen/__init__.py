"""Code generation: from plans to Python functions.

A stream of rows becomes clauses of a comprehension (``for a in rows_a if a[1] > p0 for b in hash_b.get(a[0], EMPTY)``); what has to be
gathered first (hash tables, groups, subqueries without outer references) becomes lines before it.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`, `parser`, `semantics`, `binder`, `rules`.
"""
