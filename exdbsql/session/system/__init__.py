"""The system views and SQL functions that show or change the state of sessions.

This package may import all of `session`, and no other module of `session` may import it.
"""
