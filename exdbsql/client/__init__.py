"""The network client.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `common`, `replication`,
`commands`, `session`, `protocol`.
"""
