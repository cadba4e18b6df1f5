"""What definitions depend on, what DDL does to those objects, and the dump that follows their order."""
