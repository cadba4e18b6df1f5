"""Reads a PostgreSQL database or its dump."""
