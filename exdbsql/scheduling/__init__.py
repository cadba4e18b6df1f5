"""Runs the requests of clients in an event loop and its thread pools, for any wire protocol.

This package may import `database` and everything that `database` may import.
"""
