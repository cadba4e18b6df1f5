"""Binds system relations, system columns and system information functions.

This package may import what `binder` may import.
"""
