"""The network client.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `auth`, `common`,
`replication`, `commands`, `session`, `protocol`.
"""
