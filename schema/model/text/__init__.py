"""The SQL text inside definitions: its canonical form, and the names that it uses. No module here binds names."""
