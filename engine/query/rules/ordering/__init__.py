"""Takes the order of rows from indexes, so that sorts disappear and LIMIT stops early."""
