"""What definitions refer to, what DDL does to those objects, and the interface of the binder."""
