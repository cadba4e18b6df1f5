"""Checks the uses of ``xmin`` in bound statements."""
