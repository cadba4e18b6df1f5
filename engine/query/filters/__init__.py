"""The conditions of SCATTER, GATHER and EVICT, which are evaluated without a session.

1. `constants` replaces the parameters, and then all parts without columns, with constants.
2. For an exchange, `stored_text` replaces names with permanent IDs. Nodes send and store this text.
3. `predicates` checks the condition and compiles it to a function of a row.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `codegen`
and the layers below it.
"""
