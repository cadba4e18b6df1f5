"""Reads SQLite database files and dumps."""
