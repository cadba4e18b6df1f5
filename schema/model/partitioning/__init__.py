"""The partition trees of a dictionary: the relatives of a table, what they share, and what DDL changes for them."""
