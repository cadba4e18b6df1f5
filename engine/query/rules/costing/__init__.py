"""Estimates the rows and the cost of plans."""
