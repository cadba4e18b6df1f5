"""Resolves table and column names.

A scope holds the relations of one FROM clause. A name that is not found in a subquery's scope is looked up in the
enclosing scope, which makes the subquery correlated.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from sqlglot import exp

from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.semantics.context import StatementContext, name_of
from exdbsql.schema import sqlstate
from exdbsql.schema.base.identifiers import did_you_mean
from exdbsql.schema.base.stored_names import PUBLIC_SCHEMA, bare_name, split_name
from exdbsql.schema.ddl.names import TEMPORARY_SCHEMA
from exdbsql.schema.model.table import Table, View
from exdbsql.schema.types.sql_types import SqlType


@dataclass(slots=True)
class Source:
    """A named relation in a query. An outer join makes it `optional`, which makes all its columns nullable."""

    alias: str
    rel: int
    names: tuple[str, ...]
    types: tuple[SqlType | None, ...]
    nullable: list[bool]
    table: Table | None = None
    optional: bool = False
    schemas: tuple[str, ...] = ("public", TEMPORARY_SCHEMA)
    on_read: Callable[[], None] | None = None

    def __post_init__(self) -> None:
        if self.table is not None:
            self.schemas = schemas_of(self.table)

    def column(self, index: int) -> Column:
        """The expression for a column that the statement refers to."""
        if self.on_read is not None:
            self.on_read()
        return self.implicit_column(index)

    def implicit_column(self, index: int) -> Column:
        """The expression for a column that only the executor reads, which needs no privilege."""
        return Column(self.types[index], self.nullable[index], self.rel, index, self.names[index])


def schemas_of(relation: Table | View) -> tuple[str, ...]:
    """The schemas that can qualify the columns of a relation."""
    return (PUBLIC_SCHEMA, TEMPORARY_SCHEMA) if relation.is_temporary else (split_name(relation.name)[1],)


def _conflict(one: Source, other: Source) -> bool:
    """Whether two relations have the same name. Tables of different schemas may, unless it is an alias."""
    return one.alias == other.alias and (
        one.schemas == other.schemas or any(s.table is None or bare_name(s.table.name) != s.alias for s in (one, other))
    )


@dataclass(slots=True)
class Visible:
    """A column that ``*`` and unqualified names see: of a source, or merged by USING."""

    name: str
    source: Source | None
    index: int
    merged: Expr | None = None

    def expr(self) -> Expr:
        """The column's current expression."""
        if self.merged is not None:
            return self.merged
        assert self.source is not None
        return self.source.column(self.index)


@dataclass(slots=True)
class Scope:
    """The relations of one FROM clause, and the scope around it."""

    context: StatementContext
    parent: Scope | None = None
    sources: list[Source] = field(default_factory=list)
    visible: list[Visible] = field(default_factory=list)

    def add(self, source: Source, node: exp.Expr | None) -> None:
        """Add a relation; its name must be new."""
        if any(_conflict(other, source) for other in self.sources):
            raise self.context.error(
                node, f'table name "{source.alias}" specified more than once', sqlstate.DUPLICATE_ALIAS
            )
        self.sources.append(source)
        self.visible += [Visible(name, source, i) for i, name in enumerate(source.names)]

    def make_nullable(self) -> None:
        """Mark all columns as nullable."""
        for source in self.sources:
            source.nullable = [True] * len(source.nullable)

    def rels(self) -> frozenset[int]:
        """The relation numbers of this scope alone."""
        return frozenset(source.rel for source in self.sources)

    def source(self, alias: str, schema: exp.Expr | None = None) -> Source | None:
        """Find a relation by name in this scope or an enclosing one."""
        scope: Scope | None = self
        while scope is not None:
            found = [s for s in scope.sources if s.alias == alias and (schema is None or name_of(schema) in s.schemas)]
            if len(found) > 1:
                raise self.context.error(None, f'table reference "{alias}" is ambiguous', "42P09")
            if found:
                return found[0]
            scope = scope.parent
        return None

    def sees(self, name: str) -> bool:
        """Whether an unqualified name is a column of this scope or an enclosing one."""
        scope: Scope | None = self
        while scope is not None:
            if any(v.name == name for v in scope.visible):
                return True
            scope = scope.parent
        return False

    def resolve(self, node: exp.Column) -> Expr:
        """Resolve a column reference."""
        name = name_of(node.this)
        self.context.only(node, ("this", "table", "db"), "a column name")
        if node.args.get("table") is None:
            return self._unqualified(name, node)
        alias = name_of(node.args["table"])
        source = self.source(alias, node.args.get("db"))
        if source is None:
            raise self._missing_table(alias, node)
        matches = [i for i, other in enumerate(source.names) if other == name]
        if len(matches) > 1:
            raise self.context.error(node, f'column reference "{name}" is ambiguous', sqlstate.AMBIGUOUS_COLUMN)
        if not matches:
            raise self.context.error(
                node.this,
                f"column {alias}.{name} does not exist",
                sqlstate.UNDEFINED_COLUMN,
                did_you_mean(name, source.names),
            )
        return source.column(matches[0])

    def _unqualified(self, name: str, node: exp.Column) -> Expr:
        scope: Scope | None = self
        while scope is not None:
            matches = [v for v in scope.visible if v.name == name]
            if len(matches) > 1:
                owners = " or ".join(sorted({v.source.alias for v in matches if v.source is not None}))
                raise self.context.error(
                    node,
                    f'column reference "{name}" is ambiguous',
                    sqlstate.AMBIGUOUS_COLUMN,
                    f"qualify the column name: {owners}" if owners else None,
                )
            if matches:
                return matches[0].expr()
            scope = scope.parent
        raise self.context.error(
            node,
            f'column "{name}" does not exist',
            sqlstate.UNDEFINED_COLUMN,
            did_you_mean(name, self._all_names() | {"distinct"}) or self._string_hint(node),
        )

    def _all_names(self) -> set[str]:
        names: set[str] = set()
        scope: Scope | None = self
        while scope is not None:
            names |= {v.name for v in scope.visible}
            scope = scope.parent
        return names

    def _string_hint(self, node: exp.Column) -> str | None:
        quoted = node.this.args.get("quoted")
        return "use double quotes for names and single quotes for strings" if quoted else None

    def _missing_table(self, alias: str, node: exp.Column) -> Exception:
        known = {s.alias for s in self.sources}
        return self.context.error(
            node.args["table"],
            f'missing FROM-clause entry for table "{alias}"',
            sqlstate.UNDEFINED_TABLE,
            did_you_mean(alias, known),
        )


def table_source(table: Table, alias: str, rel: int) -> Source:
    """The source that a table is in FROM."""
    key = set(table.primary_key.columns) if table.primary_key else set()
    return Source(
        alias,
        rel,
        table.column_names,
        tuple(expression_type(t) for t in table.column_types),
        [not (c.not_null or c.name in key) for c in table.columns],
        table,
    )


def target_source(context: StatementContext, table: Table, alias: str, rel: int) -> Source:
    """The source for the target of a change. A reference to one of its columns requires SELECT."""
    source = table_source(table, alias, rel)
    source.on_read = lambda: context.require(table, "SELECT")
    return source


def expression_type(t: SqlType) -> SqlType:
    """The type that a column of type `t` has in expressions: the same, for its length says what its values are."""
    return t
