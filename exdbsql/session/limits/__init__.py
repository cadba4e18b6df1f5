"""Cancellation, timeouts and memory limits.

This package may import what `session` may import.
"""
