"""Binds value expressions: operators, casts, conditions, arrays and rows.

This package may import what `binder` may import.
"""
