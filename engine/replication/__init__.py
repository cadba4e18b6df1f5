"""Snapshots of the replicated state: their export in chunks, and their installation on another node."""
