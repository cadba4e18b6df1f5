"""Paths, encodings, and portable reading and syncing of files."""
