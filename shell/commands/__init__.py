"""Backslash commands and scripts.

This package may import the layers below the shell. Within `shell`, it may import `connection`, `render`, `execution`.
"""
