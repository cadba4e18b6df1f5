"""Passwords, their verifiers, and the accounts of local peers."""
