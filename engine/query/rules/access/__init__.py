"""Matches conditions with indexes. Other rules ask `access_paths`."""
