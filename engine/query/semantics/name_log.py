"""A record of what the names in a query refer to. The binder fills it only for a definition.

It then omits the checks that PostgreSQL leaves to the execution, such as that a view is updatable. DDL may break and
restore these conditions, and the definition must bind in between.
"""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING, Any, NamedTuple

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import SqlType

if TYPE_CHECKING:
    from exdbsql.engine.query.functions.user_functions import UserFunctions
    from exdbsql.engine.query.semantics.scope import Scope, Source, Visible


class Referent(NamedTuple):
    """The column that a name refers to.

    Attributes:
        source: the relation that has it, below any alias of a join. None for a column that USING computes.
        qualifier: the qualifier that finds it at the place of the name. It is empty if none does.
        is_direct: the qualifier names `source` itself.
    """

    name: str
    source: Source | None
    position: int
    qualifier: tuple[str, ...]
    is_direct: bool

    @property
    def ref(self) -> Ref | None:
        """The column of a table, a view or a composite type. A subquery has none."""
        at = self.position
        for owner, names in self.source.owners if self.source else ():
            if 0 <= at < len(names) and owner:
                return Ref("column", owner, names[at])
            at -= len(names)
        return None


class Author(NamedTuple):
    """The session that creates a definition. Only a materialized view can call its Python `functions`."""

    names: Names
    functions: UserFunctions | None = None


@lazy_dataclass()
class NameLog:
    """The meaning of nodes, by their offsets.

    Attributes:
        author: set for a new definition.
        joins: both sides of each column that a join merges.
        sources: the relation of each item of FROM, and of the target of a change.
        rows: the relation that a qualifier or a whole row names.
        labels: the name of each select item without a label.
        arguments: the position of the routine's argument that a name means.
        calls: the routine, and the declared type for each argument.
        field_calls: the routine of each ``row.name`` that is a call.
        constants: the type as which a string is read.
        types: those of all untyped values, including NULL.
        constructors: the composite type to which a ROW is converted.
        keys: the primary keys that let GROUP BY omit columns.
        strings: each bound string with its offset, by its identity.
        inserted: the width of each row or query that is inserted without a list of columns.
        built_ins: the built-in functions whose calls need a privilege.
    """

    author: Author | None = None
    columns: dict[int, Referent] = field(default_factory=dict)
    stars: dict[int, list[Referent]] = field(default_factory=dict)
    joins: dict[int, list[Referent]] = field(default_factory=dict)
    sources: dict[int, Source] = field(default_factory=dict)
    rows: dict[int, Source] = field(default_factory=dict)
    labels: dict[int, str] = field(default_factory=dict)
    arguments: dict[int, Any] = field(default_factory=dict)
    calls: dict[int, tuple[Routine, list[str]]] = field(default_factory=dict)
    field_calls: dict[int, Routine] = field(default_factory=dict)
    constants: dict[int, SqlType] = field(default_factory=dict)
    types: set[SqlType] = field(default_factory=set)
    constructors: dict[int, str] = field(default_factory=dict)
    keys: set[str] = field(default_factory=set)
    strings: dict[int, tuple[Expr, int]] = field(default_factory=dict)
    inserted: dict[syntax.Node, int] = field(default_factory=dict)
    built_ins: set[ObjectKey] = field(default_factory=set)

    def note_type(self, value: Expr, kind: SqlType) -> None:
        """Record the type of an untyped value."""
        self.types.add(kind)
        if id(value) in self.strings:
            self.constants[self.strings[id(value)][1]] = kind


def referent(scope: Scope, column: Visible) -> Referent:
    """What `column` means in a scope."""
    name, source, position = column.name, column.source, column.index
    qualifier = () if source is None or source.names[position] != name else _qualifier(scope, source, name)
    is_direct = bool(qualifier)
    while source is not None and source.joined is not None and not source.owner:
        inner = source.joined[position]
        source, position, is_direct = inner.source, inner.index, False
    return Referent(name, source, position, qualifier, is_direct)


def _qualifier(scope: Scope, source: Source, name: str) -> tuple[str, ...]:
    if source.names.count(name) > 1 or source.alias == f"subquery_{source.rel}":
        return ()
    for schema in (None, *source.schemas[:1]):
        for level in scope.outwards():
            found = [s for s in level.sources if s.alias == source.alias and schema in (None, *s.schemas)]
            if len(found) == 1 and found[0] is source:
                return (source.alias,) if schema is None else (schema, source.alias)
            if found:
                break
    return ()
