"""Reads what earlier releases have stored, and writes what their nodes can read.

This package may import `schema` and all other packages of `engine`.
"""
