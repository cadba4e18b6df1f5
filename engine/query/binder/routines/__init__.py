"""Binds the calls of user-defined routines, and the variables and expressions in their bodies.

This package may import what `binder` may import.
"""
