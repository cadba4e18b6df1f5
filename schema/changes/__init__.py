"""The effect of each DDL statement on a dictionary."""
