"""Execution of SQL statements and COPY.

This package may import the layers below the shell. Within `shell`, it may import `connection`, `render`.
"""
