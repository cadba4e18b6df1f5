"""The SQL server: it accepts clients and runs their requests.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `auth`, `common`,
`replication`, `commands`, `session`, `protocol`, `client`, `dbapi`, `database`.
"""
