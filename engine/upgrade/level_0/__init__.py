"""The behaviour of release 0.1.0, where it differs from level 1. It must not change."""
