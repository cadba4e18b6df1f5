"""Prints stored expressions as PostgreSQL does.

This package may import what `binder` may import.
"""
