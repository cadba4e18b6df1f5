"""The shell's connection to a database.

This package may import the layers below the shell.
"""
