"""The behaviour of release e820670, where it differs from level 1. It must not change."""
