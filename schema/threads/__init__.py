"""Threads, with their locks, yield points, stacks and decimal contexts."""
