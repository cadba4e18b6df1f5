"""An open database: its engine, its sessions and its cluster node.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `common`, `replication`,
`commands`, `session`, `protocol`, `client`, `dbapi`.
"""
