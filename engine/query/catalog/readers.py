"""Reads a system relation, whole or by a key column.

A lookup builds only the rows of the objects that its value can concern, and keeps those with that value. `KEYS` says
which objects these are. Rows are built on first use and stay with the plan, which any DDL outdates.
"""

import re
from collections.abc import Callable, Iterable
from typing import Any, Final

from exdbsql.engine.query.catalog.source import CatalogSource, SystemView
from exdbsql.schema.base.preemption import yielding
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.sqlstate import CARDINALITY_VIOLATION
from exdbsql.schema.values.array import Array

_Rows = list[tuple[Any, ...]]
_Narrowing = Callable[[CatalogSource, Any], CatalogSource]
_LITERAL_REGEXP: Final = re.compile(r"\^\(([\w ]+)\)\$|\^([\w ]+)\$")
_LITERAL_LIKE: Final = re.compile(r"(?>[^%_\\]|\\_)*+")
_MEASURED: Final = ("relpages", "reltuples")
"""These columns are computed only for a statement that uses them."""


def _children(source: CatalogSource, value: Any) -> CatalogSource:
    """The objects of a value, and the tables whose foreign keys reference them."""
    owners = source.owners(value)
    return source.only([*owners, *(child.name for one in owners for child, _ in source.dictionary.referencing(one))])


def _dependents(source: CatalogSource, oid: int) -> CatalogSource:
    """A relation and the objects that depend on it. For any other OID, all objects."""
    known, name = source.dictionary, source.about(oid).relations.get(oid)
    if name is None:
        return source
    owners = [name, *source.owners(oid)]
    entries = known.dependents(*((word, one) for one in owners for word in ("name", "columns", "parent", "type")))
    users = (known.indexes[key].table if part == "indexes" else key for part, key in entries if isinstance(key, str))
    return source.only([*owners, *users])


def _of_type_kind(source: CatalogSource, kind: str) -> CatalogSource:
    return source.only(source.dictionary.types) if kind in ("d", "e") else source


def _keys(own: str, **others: _Narrowing) -> dict[str, _Narrowing]:
    return {**dict.fromkeys(own.split(), CatalogSource.about), **others}


KEYS: Final = {
    "pg_class": _keys("oid relname reltype"),
    "pg_attribute": _keys("attrelid"),
    "pg_attrdef": _keys("oid adrelid"),
    "pg_index": _keys("indexrelid indrelid"),
    "pg_constraint": _keys("oid conrelid contypid conname", confrelid=_children, conindid=_children),
    "pg_description": _keys("objoid"),
    "pg_sequence": _keys("seqrelid"),
    "pg_rewrite": _keys("oid ev_class"),
    "pg_type": _keys("oid typname typrelid typarray", typtype=_of_type_kind),
    "pg_enum": _keys("enumtypid"),
    "pg_proc": _keys("oid proname"),
    "pg_trigger": _keys("oid tgconstraint", tgrelid=_children),
    "pg_depend": _keys("objid", refobjid=_dependents),
    "pg_tables": _keys("tablename"),
    "pg_views": _keys("viewname"),
    "pg_matviews": _keys("matviewname"),
    "pg_indexes": _keys("indexname tablename"),
    "pg_sequences": _keys("sequencename"),
    **dict.fromkeys(("pg_stat_user_indexes", "pg_stat_all_indexes"), _keys("indexrelid relid indexrelname relname")),
    **dict.fromkeys(("pg_statio_user_tables", "pg_statio_all_tables"), _keys("relid relname")),
    **dict.fromkeys(("tables", "columns", "views", "table_privileges", "role_table_grants"), _keys("table_name")),
    **dict.fromkeys(("table_constraints", "key_column_usage"), _keys("table_name constraint_name")),
    "constraint_column_usage": _keys("constraint_name", table_name=_children),
    "referential_constraints": _keys("constraint_name", unique_constraint_name=_children),
    "check_constraints": _keys("constraint_name"),
    "sequences": _keys("sequence_name"),
    "triggers": _keys("event_object_table trigger_name"),
}
"""The key columns of the relations that grow with the schema, the most selective first."""

_OPTIONAL: Final = ("reltype", "conrelid", "contypid", "confrelid", "conindid", "typrelid", "typarray", "tgconstraint")
"""In these key columns, the rows of any object can have 0."""


class CatalogReader:
    """One use of a system relation in a statement. Each row ends with the relation's OID.

    Attributes:
        keys: the positions of the key columns, the most selective first.
        used: the positions of the columns that the statement reads. The binder adds them.
    """

    def __init__(self, source: CatalogSource, name: str, view: SystemView, oid: int) -> None:
        self._source, self._view, self._oid = source, view, oid
        self._names = [column for column, _ in view.columns]
        self._narrowings = {self._names.index(column): narrow for column, narrow in KEYS.get(name, {}).items()}
        self._groups: dict[tuple[CatalogSource, int], dict[Any, _Rows]] = {}
        self._computed: frozenset[int] = frozenset()
        self.keys = list(self._narrowings)
        self.used: set[int] = set()

    def __call__(self, transaction: Any) -> _Rows:
        """All rows."""
        return self._current(transaction, self._rows(self._source))

    def among(self, transaction: Any, column: int, *values: Any) -> _Rows:
        """The rows that have one of the values in a key column."""
        narrow = self._narrowings[column]
        found: _Rows = []
        for value in yielding(dict.fromkeys(values)):
            if value is not None:
                is_common = value == 0 and self._names[column] in _OPTIONAL
                source = self._source if is_common else narrow(self._source, value)
                found += self._grouped(source, column).get(value, ())
        return self._current(transaction, found)

    def in_array(self, transaction: Any, column: int, values: Array | None) -> _Rows:
        """Like `among`, for the elements of an array."""
        return [] if values is None else self.among(transaction, column, *values.flat())

    def matching(self, transaction: Any, column: int, pattern: str | None) -> _Rows:
        """At least the rows that match a regular expression."""
        found = _LITERAL_REGEXP.fullmatch(pattern or "")
        return self.among(transaction, column, found[1] or found[2]) if found else self(transaction)

    def like(self, transaction: Any, column: int, pattern: str | None) -> _Rows:
        """At least the rows that match a LIKE pattern."""
        found = _LITERAL_LIKE.fullmatch(pattern or "")
        return self.among(transaction, column, found[0].replace("\\", "")) if found else self(transaction)

    def unequal(self, transaction: Any, column: int, value: Any) -> _Rows:
        """At least the rows that differ from a value. Only the constraints of domains have a ``contypid``."""
        if value == 0 and self._names[column] == "contypid":
            return self._current(transaction, self._rows(_of_type_kind(self._source, "d")))
        return self(transaction)

    def tentatively(self, transaction: Any, lookup: Callable[[], _Rows]) -> _Rows:
        """The rows of a lookup, or all rows if a subquery in its key returns several."""
        try:
            return lookup()
        except ProgrammingError as error:
            if error.sqlstate != CARDINALITY_VIOLATION:
                raise
        return self(transaction)

    def _rows(self, source: CatalogSource) -> _Rows:
        """All rows of a source. They form one group, because their last column is the same."""
        return self._grouped(source, -1).get(self._oid, [])

    def _grouped(self, source: CatalogSource, column: int) -> dict[Any, _Rows]:
        """The rows of a source by their value in a column. A callable value is left for `_current`."""
        groups = self._groups.get((source, column))
        if groups is None:
            groups, rows = {}, source.once(self._view.rows)
            for row in yielding(rows):
                row = (*row, self._oid)
                groups.setdefault(row[column], []).append(row)
            self._computed |= {at for at, values in enumerate(zip(*rows, strict=True)) if any(map(callable, values))}
            self._groups[source, column] = groups
        return groups

    def _current(self, transaction: Any, rows: Iterable[tuple[Any, ...]]) -> _Rows:
        """The rows with the values that depend on the transaction."""
        found = list(rows)
        for at in self._computed:
            if at in self.used or self._names[at] not in _MEASURED:
                found = [
                    (*row[:at], row[at](transaction), *row[at + 1 :]) if callable(row[at]) else row
                    for row in yielding(found)
                ]
        return found
