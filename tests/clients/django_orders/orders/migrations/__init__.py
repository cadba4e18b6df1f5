"""The test adds a second migration."""
