"""Compiles functions, procedures, DO blocks and trigger functions to Python functions.

`compiler` is the entry point. This package may import `schema` and the other packages of `engine`, except `compat`.
"""
