"""Binds the calls of user-defined routines, and the variables in their bodies."""
