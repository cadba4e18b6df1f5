"""Estimates the rows of plans, and gives the cost of each basic step."""
