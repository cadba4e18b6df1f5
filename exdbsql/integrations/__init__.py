"""Adapters for other libraries. Each runs in the client and needs an extra. They must not import each other."""
