"""Declares the classes of which planning creates hundreds of instances for one statement."""

from dataclasses import field
from typing import dataclass_transform

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def immutable[T](cls: type[T]) -> type[T]:
    """Make a dataclass with slots that compares and hashes by value.

    Only the type checker rejects assignments. A frozen dataclass takes several times as long to create.
    """
    return lazy_dataclass(unsafe_hash=True)(cls)
