"""The form of rows and index entries in key spaces, which tables on disk and spilled writes share."""
