"""Binds the calls of functions, aggregates and window functions."""
