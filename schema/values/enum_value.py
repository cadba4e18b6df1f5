"""`EnumValue`, the Python class of enum values.

Enum values sort in declaration order, so each value carries its position. Equality, the hash and the text are those of
the label.
"""

from functools import total_ordering


@total_ordering
class EnumValue:
    """One value of an enum type; immutable.

    Attributes:
        label: its text.
        position: place among the labels of its type, from 0.
    """

    __slots__ = ("_hash", "label", "position")

    label: str
    position: int

    def __init__(self, label: str, position: int) -> None:
        object.__setattr__(self, "label", label)
        object.__setattr__(self, "position", position)
        object.__setattr__(self, "_hash", hash(label))

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError(f"cannot set attribute {name}: EnumValue is immutable")

    def __delattr__(self, name: str) -> None:
        raise AttributeError(f"cannot delete attribute {name}: EnumValue is immutable")

    def sort_key(self) -> int:
        """A number that compares as this value does."""
        return self.position

    def __eq__(self, other: object) -> bool:
        if isinstance(other, EnumValue):
            return self.label == other.label
        return self.label == other if isinstance(other, str) else NotImplemented

    def __lt__(self, other: object) -> bool:
        return self.position < other.position if isinstance(other, EnumValue) else NotImplemented

    def __hash__(self) -> int:
        return self._hash  # type: ignore[attr-defined,no-any-return]  # set in __new__

    def __str__(self) -> str:
        return self.label

    def __repr__(self) -> str:
        return f"EnumValue({self.label!r}, {self.position})"

    def __reduce__(self) -> tuple[object, ...]:
        return EnumValue, (self.label, self.position)
