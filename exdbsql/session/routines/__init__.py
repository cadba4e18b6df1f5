"""Runs the routines of a session and their statements. See "Nested statements" in docs/engine.md.

It may import what :mod:`exdbsql.session` may.
"""
