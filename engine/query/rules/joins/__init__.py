"""Chooses the order and the methods of joins."""
