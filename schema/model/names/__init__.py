"""Finds the objects of a dictionary that the names in statements and routines refer to."""
