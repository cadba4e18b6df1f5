"""Turns the bound of a statement into its stored form, and checks it against the key and the other partitions."""

from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import pairwise

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_object, invalid_table
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.partitions import Bound, Unbounded
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import partitions_of
from exdbsql.schema.model.printing.partition_printer import values_sql
from exdbsql.schema.model.text.expressions import literal_value
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.date_style import ISO_LITERALS


def with_values(bound: Bound, convert: Callable[[str, int], str | None]) -> Bound:
    """The bound with each value converted. `convert` also gets the position of the value's key part."""

    def end(value: str | Unbounded, position: int) -> str | Unbounded:
        made = convert(value, position) if isinstance(value, str) else value
        if made is None:
            raise invalid_object("cannot specify NULL in range bound")
        return made

    lower, upper = (tuple(end(one, at) for at, one in enumerate(ends)) for ends in (bound.lower, bound.upper))
    values = dict.fromkeys(None if one is None else convert(one, 0) for one in bound.values)
    return bound._replace(values=tuple(values), lower=lower, upper=upper)


def check_form(parent: Table, bound: Bound) -> None:
    """Raise an error unless the bound fits the strategy and the length of the parent's key."""
    if (key := parent.partition_key) is None:
        raise invalid_object(f'table "{parent.name}" is not partitioned')
    for is_wrong, message in (
        (bound.is_default and key.strategy == "hash", "a hash-partitioned table may not have a default partition"),
        (bound.kind not in (key.strategy, "default"), f"invalid bound specification for a {key.strategy} partition"),
        (len(bound.lower) not in (0, len(key.parts)), "FROM must specify exactly one value per partitioning column"),
        (len(bound.upper) not in (0, len(key.parts)), "TO must specify exactly one value per partitioning column"),
        (
            bound.kind == "hash" and bound.modulus < 1,
            "modulus for hash partition must be an integer value greater than zero",
        ),
        (
            bound.kind == "hash" and bound.remainder >= bound.modulus,
            "remainder for hash partition must be less than modulus",
        ),
    ):
        if is_wrong:
            raise invalid_table(message)
    for first, second in (*pairwise(bound.lower), *pairwise(bound.upper)):
        if isinstance(first, Unbounded) and second is not first:
            message = f"every bound following {first.name} must also be {first.name}"
            raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH)


def stored_bound(dictionary: Dictionary, parent: Table, name: str, written: Bound) -> Bound:
    """The stored form of the bound of the new partition `name`. Raises 42P17 if it is empty or overlaps another."""
    check_form(parent, written)
    types = dictionary.binder.partition_key_types(dictionary, parent)
    bound = with_values(written, lambda text, position: _stored_value(text, types[position]))
    if bound.kind == "range" and _order(bound.lower, types) >= _order(bound.upper, types):
        lower, upper = values_sql(bound.lower, types), values_sql(bound.upper, types)
        detail = f"Specified lower bound {lower} is greater than or equal to upper bound {upper}."
        raise invalid_object(f'empty range bound specified for partition "{name}"', detail=detail)
    others = {one.name: one.partition_of.bound for one in partitions_of(dictionary, parent) if one.partition_of}
    for other, taken in others.items() if bound.kind == "hash" else ():
        _check_modulus(bound.modulus, taken.modulus, other)
    for other, taken in others.items():
        if bound.kind == taken.kind and _overlaps(bound, taken, types):
            relation = "conflicts with existing default" if bound.is_default else "would overlap"
            raise invalid_object(f'partition "{name}" {relation} partition "{other}"')
    return bound


def _stored_value(expression: str, kind: SqlType) -> str | None:
    """A session has replaced each expression by a literal."""
    is_literal, value = literal_value(parse_expression(expression))
    if not is_literal:
        raise NotSupportedError("an expression in a partition bound is not supported in a list of definitions")
    if value is None:
        return None
    return ISO_LITERALS.run(kind.format, kind.parse(value) if isinstance(value, str) else kind.coerce(value))


def _check_modulus(new: int, old: int, other: str) -> None:
    if max(new, old) % min(new, old):
        relation = "divisible by" if new > old else "a factor of"
        raise invalid_object(
            "every hash partition modulus must be a factor of the next larger modulus",
            detail=f'The new modulus {new} is not {relation} {old}, the modulus of existing partition "{other}".',
        )


def _overlaps(new: Bound, old: Bound, types: Sequence[SqlType]) -> bool:
    match new.kind:
        case "range":
            return _order(new.lower, types) < _order(old.upper, types) and _order(old.lower, types) < _order(
                new.upper, types
            )
        case "list":
            taken = {_sort_key(one, types[0]) for one in old.values}
            return any(_sort_key(one, types[0]) in taken for one in new.values)
        case "hash":
            return (new.remainder - old.remainder) % min(new.modulus, old.modulus) == 0
    return True


def _order(end: Sequence[str | Unbounded], types: Sequence[SqlType]) -> list[tuple[int, bytes]]:
    return list(map(_sort_key, end, types))


@lru_cache(maxsize=8192)
def _sort_key(text: str | Unbounded | None, kind: SqlType) -> tuple[int, bytes]:
    if isinstance(text, Unbounded):
        return text.value, b""
    value = None if text is None else ISO_LITERALS.run(kind.parse, text)
    return 0, encode_key(value.rstrip(" ") if value and kind.name == "character" else value)
