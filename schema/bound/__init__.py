"""What definitions refer to, and what DDL does to those objects."""
