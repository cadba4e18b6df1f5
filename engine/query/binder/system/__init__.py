"""Binds system relations, system columns and system information functions."""
