"""A record of what the names in a query refer to. The binder fills it only for a definition."""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING, Any, NamedTuple

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax

if TYPE_CHECKING:
    from collections.abc import Sequence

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


@lazy_dataclass()
class NameLog:
    """The meaning of each node that depends on the columns of a relation."""

    columns: dict[syntax.ColumnRef, Referent] = field(default_factory=dict)
    stars: dict[syntax.Expression, list[Referent]] = field(default_factory=dict)
    fields: dict[syntax.Expression, list[str]] = field(default_factory=dict)
    joins: dict[syntax.Join, Sequence[str]] = field(default_factory=dict)
    relations: dict[syntax.TableRef, tuple[str, Source]] = field(default_factory=dict)
    labels: dict[syntax.Target, str] = field(default_factory=dict)
    merged: list[Referent] = field(default_factory=list)
    arguments: dict[syntax.Node, tuple[Any, Sequence[str]]] = field(default_factory=dict)
    """For each name of a routine's argument, its position and the field that the name selects."""
    inserted: dict[syntax.Node, int] = field(default_factory=dict)
    """The width of each row or query that is inserted without a list of columns."""


def referent(scope: Scope, column: Visible) -> Referent:
    """What `column` means in a scope."""
    name, source, position = column.name, column.source, column.index
    qualifier = () if source is None or source.names[position] != name else _qualifier(scope, source, name)
    is_direct = bool(qualifier)
    while source is not None and source.joined is not None:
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
