"""The behaviour of release 0.1.1, where it differs from the current one. It must not change."""
