"""The history of commits, from which the archive and the replication slots read. :mod:`.recorder` has its rules."""
