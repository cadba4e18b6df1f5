"""Reads a system relation, whole or by a key column.

A lookup builds only the rows of the objects that its value can concern, and keeps those with that value. The
declaration's `keys` and `_NARROWINGS` say which objects these are. Rows are built on first use and stay with their
source. After any DDL, a plan gets new readers and a new source of the user's objects.
"""

import re
from collections.abc import Callable, Container, Iterable
from functools import cache
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.catalog.row_functions import live_rows, row_function, session_rows, source_rows
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.txn.system.large_objects import may_have_objects
from exdbsql.schema.catalogs.declarations import SystemRelation
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.sqlstate import CARDINALITY_VIOLATION
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.array import Array

_Rows = list[tuple[Any, ...]]
_Narrowing = Callable[[CatalogSource, Any], CatalogSource]
_Sources = tuple[CatalogSource | None, CatalogSource | None]
_KEPT_LOOKUPS: Final = 10_000
_LITERAL_REGEXP: Final = re.compile(r"\^\(([\w ]+)\)\$|\^([\w ]+)\$")
_LITERAL_LIKE: Final = re.compile(r"(?>[^%_\\]|\\_)*+")
MEASURED: Final = ("relpages", "reltuples", "relfrozenxid", "datfrozenxid")
"""These columns change without DDL, and are computed only for a statement that uses them."""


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
    entries = known.dependents(
        *((word, one) for one in owners for word in ("name", "columns", "parent", "partition of", "type"))
    )
    users = (known.indexes[key].table if part == "indexes" else key for part, key in entries if isinstance(key, str))
    return source.only([*owners, *users])


def _of_type_kind(source: CatalogSource, kind: str) -> CatalogSource:
    return source.only(source.dictionary.types) if kind in ("d", "e") else source


def _of_constraint(source: CatalogSource, name: str) -> CatalogSource:
    """The name that ``information_schema`` gives a NOT NULL contains the OID of its table."""
    found = re.fullmatch(r"\d+_(\d{1,10})_\d+_not_null", name)
    return source.only([*source.owners(name), *(source.owners(int(found[1])) if found else ())])


def _of_specific_name(source: CatalogSource, name: str) -> CatalogSource:
    """The specific name of a routine ends with its OID."""
    found = re.search(r"_(\d{1,10})$", name)
    oid = int(found[1]) if found else None
    return source.only([*source.owners(name), *source.owners(oid)], oid)


_NARROWINGS: Final[dict[str, _Narrowing]] = {
    "": CatalogSource.about,
    "children": _children,
    "constraint": _of_constraint,
    "dependents": _dependents,
    "specific": _of_specific_name,
    "type_kind": _of_type_kind,
}
"""By the word that follows a key column and a colon in a declaration."""

_OPTIONAL: Final = ("reltype", "conrelid", "contypid", "confrelid", "conindid", "typrelid", "typarray", "tgconstraint")
"""In these key columns, the rows of any object can have 0."""


def _all_relations(system: CatalogSource) -> CatalogSource:
    """The system relations without the built-in types, which the user's source lists."""
    return system.exactly(frozenset((*system.tables, *system.views, *system.types)))


class _Built(NamedTuple):
    """Rows of a relation, and the positions of the columns that have callable values."""

    rows: _Rows
    computed: list[int]


def _built(source: CatalogSource, relation: SystemRelation) -> _Built:
    rows, last = source_rows(relation, source), (relation.oid,)
    computed = [at for at, values in enumerate(zip(*rows, strict=True)) if any(map(callable, values))]
    return _Built([row + last for row in rows], computed)


def _grouped(source: CatalogSource, relation: SystemRelation, column: int) -> dict[Any, _Rows]:
    groups: dict[Any, _Rows] = {}
    for row in yielding(source.once(_built, relation).rows):
        groups.setdefault(row[column], []).append(row)
    return groups


@cache
def _columns(relation: SystemRelation) -> tuple[list[str], dict[int, _Narrowing]]:
    """The names of all columns, and the narrowing of each key column."""
    names, keys = [column.name for column in relation.attributes], (key.partition(":") for key in relation.keys.split())
    return names, {names.index(column): _NARROWINGS[word] for column, _, word in keys}


class CatalogReader:
    """One use of a system relation in a statement. Each row ends with the relation's OID.

    Attributes:
        keys: the positions of the key columns, the most selective first.
        used: the positions of the columns that the statement reads. The binder adds them.
    """

    def __init__(self, source: CatalogSource, relation: SystemRelation, used: Container[int] = ()) -> None:
        self._source, self._relation = source, relation
        self._names, self._narrowings = _columns(relation)
        self.keys = list(self._narrowings)
        self.used = used
        self._found: dict[tuple[str, int, Any], _Built] = {}

    def __call__(self, transaction: Any) -> _Rows:
        """All rows."""
        own, system = self._sources(transaction)
        rows = self._current(transaction, self._rows(transaction, (own, system and system.once(_all_relations))))
        return rows + self._of_large_objects(transaction) if self._relation.of_large_objects else rows

    def _of_large_objects(self, transaction: Any, oid: int | None = None) -> _Rows:
        if transaction is None or not may_have_objects(transaction):
            return []
        relation, source = self._relation, self._source if oid is None else self._source.about(oid)
        return [(*row, relation.oid) for row in row_function(relation.of_large_objects)(source, transaction)]

    def of_session(self, settings: Any) -> Iterable[tuple[Any, ...]]:
        """All rows of a relation that the session computes."""
        rows = ((*row, self._relation.oid) for row in session_rows(self._relation, settings))
        return yielding(rows) if self._relation.is_streamed else list(rows)

    def among(self, transaction: Any, column: int, *values: Any) -> _Rows:
        """The rows that have one of the values in a key column."""
        role = transaction and transaction.given_values.current_user
        rows: _Rows = []
        for value in yielding(dict.fromkeys(values)):
            if value is None:
                continue
            if (found := self._found.get((role, column, value))) is None:
                found = self._rows(transaction, self._narrowed(transaction, column, value), column, value)
                if len(self._found) < _KEPT_LOOKUPS and not self._relation.live and (found.rows or type(value) is int):
                    self._found[role, column, value] = found
            rows += self._current(transaction, found)
            if self._relation.of_large_objects:
                rows += [row for row in self._of_large_objects(transaction, value) if row[column] == value]
        return rows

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
            return self._current(transaction, self._rows(transaction, (_of_type_kind(self._source, "d"), None)))
        return self(transaction)

    def tentatively(self, transaction: Any, lookup: Callable[[], _Rows]) -> _Rows:
        """The rows of a lookup, or all rows if a subquery in its key returns several."""
        try:
            return lookup()
        except ProgrammingError as error:
            if error.sqlstate != CARDINALITY_VIOLATION:
                raise
        return self(transaction)

    def _sources(self, transaction: Any) -> _Sources:
        """The sources of the user's objects and of the system relations, if the relation lists them."""
        relation, path = self._relation, self._source.names.path
        own = self._source.read_by(transaction.given_values.current_user) if transaction else self._source
        if relation.lists == "user":
            return None if relation.empty else own, None
        is_standard = relation.schema == "information_schema"
        database = (path.database or path.default_database or transaction.database_name) if is_standard else ""
        return own if relation.lists == "all" else None, own.system(database)

    def _narrowed(self, transaction: Any, column: int, value: Any) -> _Sources:
        """The parts of `_sources` that can have a value in a key column."""
        narrow, (own, system) = self._narrowings[column], self._sources(transaction)
        if value == 0 and self._names[column] in _OPTIONAL:
            return own, system and system.once(_all_relations)
        if system is None or narrow is not CatalogSource.about:
            return own and narrow(own, value), system and system.once(_all_relations)
        owners = system.owners(value)
        return own and narrow(own, value), system.exactly(frozenset(owners)) if owners else None

    def _rows(self, transaction: Any, sources: _Sources, column: int | None = None, value: Any = None) -> _Built:
        """The rows of the sources, or those with a value in a column."""
        relation, found = self._relation, _Built([], [])
        for source in filter(None, sources):
            if relation.live:
                rows = live_rows(relation, source, transaction)
                found.rows.extend((*row, relation.oid) for row in rows if column is None or row[column] == value)
            else:
                rows, computed = source.once(_built, relation)
                found.rows.extend(rows if column is None else source.once(_grouped, relation, column).get(value, ()))
                found.computed.extend(computed)
        return found

    def _current(self, transaction: Any, built: _Built) -> _Rows:
        """The rows with the values that depend on the transaction."""
        found, computed = built
        for at in computed:
            if at in self.used or self._names[at] not in MEASURED:
                found = [
                    (*row[:at], row[at](transaction), *row[at + 1 :]) if callable(row[at]) else row
                    for row in yielding(found)
                ]
        return found
