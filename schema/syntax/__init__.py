"""The SQL front end: text to a typed syntax tree (`nodes`), through `parse`."""
