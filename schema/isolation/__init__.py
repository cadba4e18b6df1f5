"""Isolation levels and lock modes."""
