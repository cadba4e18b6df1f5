"""Dataclasses and immutable maps."""
