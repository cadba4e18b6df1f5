"""Compiles functions, procedures, DO blocks and trigger functions to Python functions.

`compiler` is the entry point. This package may import `schema` and the other packages of `engine`, except `upgrade`.

The code refers to no session. Each session links it to its own host and `Sites`, which find the shared plans and check
their privileges. The session discards that link after any DDL.
"""
