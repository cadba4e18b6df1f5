"""Prints partition keys and bounds as PostgreSQL does.

`ConstraintWriter` writes a partition constraint as a SQL condition, in PostgreSQL's form. Only the catalogs use it.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import cycle

from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.model.objects.partitions import Bound, KeyPart, PartitionKey, Unbounded
from exdbsql.schema.types.sql_types import TEXT, SqlType
from exdbsql.schema.types.type_names import stored_type_sql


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


class ConstraintWriter:
    """Writes the conditions of the direct partitions of one table, which has the OID `oid`."""

    def __init__(self, key: PartitionKey, types: Sequence[SqlType], oid: int) -> None:
        self._strategy, self._types, self._oid = key.strategy, types, oid
        self._parts = [f"({part.expression})" if part.expression else quote_name(part.name) for part in key.parts]
        self._not_null = [f"{part} IS NOT NULL" for part in self._parts]

    def conditions(self, bound: Bound) -> list[str]:
        """The conditions that a row within a bound fulfils."""
        if bound.kind == "hash":
            arguments = f"'{self._oid}'::oid, {bound.modulus}, {bound.remainder}, {', '.join(self._parts)}"
            return [f"satisfies_hash_partition({arguments})"]
        return self._in_list(bound.values) if bound.kind == "list" else [*self._not_null, *self._in_range(bound)]

    def outside(self, bounds: Sequence[Bound]) -> list[str]:
        """Like `conditions`, for the default partition beside these bounds."""
        if not bounds:
            return []
        if self._strategy == "list":
            inside = self._in_list([value for bound in bounds for value in bound.values])
        else:
            inside = [*self._not_null, _joined("OR", (_joined("AND", self._in_range(one)) for one in bounds))]
        return [f"NOT {_joined('AND', inside)}"]

    def _constant(self, value: str | Unbounded, position: int) -> str:
        text = value_sql(value, kind := self._types[position])
        return f"{text}::{stored_type_sql(kind)}" if text.endswith("'") else text

    def _in_list(self, values: Sequence[str | None]) -> list[str]:
        part, constants = self._parts[0], [self._constant(one, 0) for one in values if one is not None]
        tests = [f"{part} = {one}" for one in constants]
        if len(tests) > 1 and not self._types[0].is_array:
            tests = [f"{part} = ANY (ARRAY[{', '.join(constants)}])"]
        if None in values:
            return [_joined("OR", [f"{part} IS NULL", *tests])]
        return [*self._not_null, _joined("OR", tests)]

    def _in_range(self, bound: Bound) -> Iterator[str]:
        start = 0
        while bound.lower[start] == bound.upper[start]:
            yield f"{self._parts[start]} = {self._constant(bound.lower[start], start)}"
            start += 1
        for end, sign in ((bound.lower, ">"), (bound.upper, "<")):
            if alternatives := list(self._beyond(end, start, sign)):
                yield _joined("OR", alternatives)

    def _beyond(self, end: Sequence[str | Unbounded], start: int, sign: str) -> Iterator[str]:
        """The alternatives of a lexicographic comparison. An end behaves as if MINVALUE followed it."""
        equal: list[str] = []
        inclusive = Unbounded.MINVALUE if sign == ">" else Unbounded.MAXVALUE
        for at, following in enumerate([*end[start + 1 :], Unbounded.MINVALUE], start):
            if isinstance(end[at], Unbounded):
                return
            part, constant = self._parts[at], self._constant(end[at], at)
            yield _joined("AND", [*equal, f"{part} {sign}{'=' * (following is inclusive)} {constant}"])
            equal.append(f"{part} = {constant}")


def _joined(word: str, conditions: Iterable[str]) -> str:
    return f"({f' {word} '.join(conditions) or 'true'})"
