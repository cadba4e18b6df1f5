"""The node process: configuration, initialization and start-up.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `common`, `replication`,
`commands`, `session`, `protocol`, `client`, `dbapi`, `database`, `server`, `api`.
"""
