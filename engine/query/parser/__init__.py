"""Parsing of queries and DML into syntax trees.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`.
"""
