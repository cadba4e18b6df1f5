"""Converts values and primary keys to the new definition of their enum or composite type.

Enum values are equal by label, but they are ordered and stored by position. A key therefore stays equal when a label is
added before its own, and must still be converted before it is used in the other table.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import zip_longest
from typing import Any

from exdbsql.schema.errors import DataError
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.sql_types import SqlType


def relabelled(sql_type: SqlType, value: Any, renamed: Mapping[str, str]) -> Any:
    """An enum value, a composite value or an array of them, as a value of a changed type. Added fields are NULL."""
    if value is None:
        return None
    if sql_type.element is not None:
        return value.map(partial(relabelled, sql_type.element, renamed=renamed))
    if isinstance(sql_type, Composite):
        shape = sql_type.shape
        if len(value) > len(shape.names):  # A step that drops fields renames none, so the names match.
            value = [value[value.names.index(name)] for name in shape.names]
        return shape(*(relabelled(kind, part, {}) for kind, part in zip_longest(shape.types, value)))
    return sql_type.parse(renamed.get(value.label, value.label)) if sql_type.is_enum else value


def loses_fields(old: SqlType, new: SqlType) -> bool:
    """Whether `new` is a version of `old` with fewer fields at some depth."""
    old, new = old.element or old, new.element or new
    if not (isinstance(old, Composite) and isinstance(new, Composite) and old.name == new.name):
        return False
    return len(new.members) < len(old.members) or any(map(loses_fields, old.shape.types, new.shape.types))


def key_relabelling(source: Table, target: Table) -> Callable[[Any], Any] | None:
    """Return the function that converts a key of `source` to the equal one of `target`, or None if none is needed.

    The function raises DataError for a label that `target` lacks.
    """
    old, new = ([table.columns[at].type for at in table.key_positions] for table in (source, target))
    if len(old) != len(new) or not any(map(_moves_labels, old, new)):
        return None
    if len(new) == 1:
        return lambda key: relabelled(new[0], key, {})
    return lambda key: tuple([relabelled(kind, part, {}) for kind, part in zip(new, key, strict=True)])


def _moves_labels(old: SqlType, new: SqlType) -> bool:
    if isinstance(old, Composite) and isinstance(new, Composite):
        return len(old.shape.types) == len(new.shape.types) and any(
            map(_moves_labels, old.shape.types, new.shape.types)
        )
    if old.element is not None and new.element is not None:
        return _moves_labels(old.element, new.element)
    return any(map(str.__ne__, old.labels or (), new.labels or ()))


def former_keys(old: Table, new: Table, keys: Iterable[Any]) -> Iterator[Any]:
    """Convert keys of `new` to those of `old`. Keys with a new label are omitted."""
    convert = key_relabelling(new, old)
    for key in keys:
        try:
            yield key if convert is None else convert(key)
        except DataError:
            continue
