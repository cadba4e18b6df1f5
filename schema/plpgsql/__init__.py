"""The parser of PL/pgSQL (PostgreSQL's manual, chapter 43). `parser.parse_body` is the entry point.

This package may import the other packages of `schema`. :mod:`exdbsql.engine.routines` compiles its trees.
"""
