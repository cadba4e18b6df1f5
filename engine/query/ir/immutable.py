"""Declares the classes of which planning creates hundreds of instances for one statement."""

from dataclasses import dataclass, field
from typing import TypeVar, dataclass_transform

T = TypeVar("T")


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def immutable(cls: type[T]) -> type[T]:
    """Make a dataclass with slots that compares and hashes by value.

    Only the type checker rejects assignments. A frozen dataclass takes several times as long to create.
    """
    return dataclass(slots=True, unsafe_hash=vars(cls).get("__hash__") is None)(cls)
