"""Binds the calls of functions, aggregates and window functions.

This package may import what `binder` may import.
"""
