"""The storage engine and the SQL compiler.

This package may import `schema`. Each of its parts may import only those listed before it: `mvcc`, `log`, `txn`, `ddl`,
`replication`, `database`, `query`, `durability`. The safety rules R1 to R22 are defined in docs/internals/consensus.md.
"""
