"""Name scopes and the typing rules that the binder applies.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`, `catalog`, `functions`, `parser`.
"""
