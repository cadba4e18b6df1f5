"""Binds value expressions: operators, casts, conditions, arrays and rows."""
