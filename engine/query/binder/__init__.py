"""Binding: from syntax trees to typed expressions and plans.

The parts are layers: `changes` uses `queries`, which uses `expressions`. That passes each node to `functions`, `scalars`
or a package below them. They bind operands and subqueries through the interfaces in `clause`, and reach stored
definitions through `Dictionary.binder`.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`, `parser`, `semantics`.
"""
