"""The behaviour of release 2b5eeb6c, where it differs from the current one. It must not change."""
