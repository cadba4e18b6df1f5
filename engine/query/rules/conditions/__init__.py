"""Simplifies conditions, derives new ones, and moves them towards the scans."""
