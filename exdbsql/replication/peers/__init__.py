"""Requests that nodes answer for each other outside the log: for backups, history, sessions and addresses."""
