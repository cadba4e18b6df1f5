"""Finds the indexes that a scan could use, without regard to their cost."""
