"""Binds the text of any definition, and prints it for another dictionary."""
