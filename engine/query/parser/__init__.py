"""The work on a statement's text before it is parsed: lifting literals, and reading the options of EXPLAIN.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`.
"""
