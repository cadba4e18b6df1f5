"""The PEP 249 driver and its asyncio counterpart.

This package may import `schema`, `engine` and `cluster`. Within `exdbsql`, it may import `common`, `replication`,
`commands`, `session`, `protocol`, `client`.
"""
