"""Passwords and their verifiers."""
