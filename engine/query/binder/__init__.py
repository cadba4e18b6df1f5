"""Binding: from syntax trees to typed expressions and plans.

The subpackages call each other, because queries and expressions contain each other.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`, `parser`, `semantics`.
"""
