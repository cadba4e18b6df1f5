"""The data dictionary: immutable definitions of tables, indexes, views and sequences."""
