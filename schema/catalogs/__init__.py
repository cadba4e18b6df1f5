"""The declarations of the system relations. This package may import `types` and the packages below it."""
