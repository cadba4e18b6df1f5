"""Binds INSERT, UPDATE, DELETE and MERGE, and the triggers that they fire.

This package may import what `binder` may import.
"""
