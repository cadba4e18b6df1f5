"""Formatting of results and messages.

This package may import the layers below the shell. Within `shell`, it may import `connection`.
"""
