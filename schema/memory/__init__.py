"""Allocation, garbage collection, and the limits of caches and values."""
