"""The system views and SQL functions that show or change the state of sessions.

This package may import what `session` may import.
"""
