"""Function and aggregate signatures, overload resolution and type conversion.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`.
"""
