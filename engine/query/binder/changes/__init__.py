"""Binds INSERT, UPDATE, DELETE and MERGE, and the triggers that they fire."""
