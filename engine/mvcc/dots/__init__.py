"""The dots and version vectors of DISTRIBUTED tables, in memory or on disk."""
