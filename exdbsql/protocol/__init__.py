"""The client protocol.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `auth`, `common`,
`replication`, `commands`, `session`.
"""
