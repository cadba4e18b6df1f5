"""Implementations of the built-in SQL functions.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`.
"""
