"""Migrations of the guestbook."""
