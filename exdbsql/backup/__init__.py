"""Online backups: the file format, its writer, verification and restore."""
