"""Prints partition keys and bounds as PostgreSQL does."""

import re
from collections.abc import Callable, Iterable, Sequence
from itertools import cycle

from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.model.objects.partitions import Bound, KeyPart, PartitionKey, Unbounded
from exdbsql.schema.types.sql_types import TEXT, SqlType


def key_sql(key: PartitionKey, expression_sql: Callable[[str], str] = "({})".format) -> str:
    """What follows PARTITION BY."""

    def part_sql(part: KeyPart) -> str:
        value = expression_sql(part.expression) if part.expression else quote_name(part.name)
        collation = part.collation and f"COLLATE {quote_name(part.collation)}"
        return " ".join(filter(None, (value, collation, part.operator_class)))

    return f"{key.strategy.upper()} ({', '.join(map(part_sql, key.parts))})"


def bound_sql(bound: Bound, types: Sequence[SqlType] = (TEXT,)) -> str:
    """``FOR VALUES ...`` or ``DEFAULT``. Without the types of the key, all values are quoted."""
    match bound.kind:
        case "range":
            return f"FOR VALUES FROM {values_sql(bound.lower, types)} TO {values_sql(bound.upper, types)}"
        case "list":
            return f"FOR VALUES IN {values_sql(bound.values, types)}"
        case "hash":
            return f"FOR VALUES WITH (modulus {bound.modulus}, remainder {bound.remainder})"
    return "DEFAULT"


def values_sql(values: Iterable[str | Unbounded | None], types: Sequence[SqlType]) -> str:
    """A list, or one end of a range, in parentheses."""
    return f"({', '.join(map(value_sql, values, cycle(types)))})"


def value_sql(value: str | Unbounded | None, kind: SqlType) -> str:
    """A stored value as a literal without a cast, in the current DateStyle and time zone."""
    if not isinstance(value, str):
        return "NULL" if value is None else value.name
    if kind.name == "boolean":
        return "true" if kind.parse(value) else "false"
    bare = {"integer": r"\d+", "numeric": r"\d+\.\d+"}.get(kind.name)
    return value if bare and re.fullmatch(bare, value) else quote_text(kind.format(kind.parse(value)))
