"""Chooses the order and the methods of joins.

There is no merge join, because a Python loop over two sorted inputs is slower than dictionary lookups.
"""
