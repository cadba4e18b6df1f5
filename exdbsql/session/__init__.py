"""A session: statement execution and transaction state.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `common`, `replication`,
`commands`.
"""
