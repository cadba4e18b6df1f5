"""Runs the routines of a session and their statements. See "Nested statements" in docs/internals/engine.md.

It may import what :mod:`exdbsql.session` may.
"""
