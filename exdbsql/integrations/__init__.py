"""Adapters for other libraries. They use only the public interface, and each needs an extra."""
