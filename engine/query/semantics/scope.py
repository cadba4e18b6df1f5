"""Resolves table and column names.

A scope holds the relations of one FROM clause. A name that is not found in a subquery's scope is looked up in the
enclosing scope, which makes the subquery correlated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import field
from functools import partial
from typing import NamedTuple

from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import AggregateCall, Origin, OutputColumn
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.name_log import Referent, referent
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Hint
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.stored_names import TEMPORARY_SCHEMA, bare_name, split_name
from exdbsql.schema.model.entries.oids import Oids
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.objects.table import Table, View
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType


class SystemColumns(NamedTuple):
    """What a clause knows about a table's rows besides their values: the hidden key, if there is one, and ``xmax``."""

    row_id: Column | None = None
    xmax: Expr | None = None
    leaf: Column | None = None
    """In a partitioned table, the number of the row's leaf."""
    is_written: Expr | None = None
    """In RETURNING, whether the statement has inserted or updated the row."""


@lazy_dataclass()
class Source:
    """A named relation in a query.

    Attributes:
        optional: an outer join may find no row of it, which makes all its columns nullable.
        on_read: records the privilege for each column that the statement refers to (`note_read`).
        marker: a column that is NULL exactly if the outer join found no row.
        is_scalar: it is a function of single values. Its alias then stands for the value instead of a row.
        joined: the columns, if it is the alias of a join, whose `rel` no plan node provides, or a view being changed.
        origins, domains: those of the columns, unless it is a stored table.
        system: set for a table that has the columns ``ctid``, ``xmin`` and ``xmax``.
        is_catalog: it is a table of ``pg_catalog``, which has system columns of its own.
        references: the number of references to it so far, including those that the binder has folded away.
        row_type: the composite type of the rows of a view or a function.
        used: if set, collects the positions of the columns that the statement refers to.
        item: the node that brings it into the statement.
        fields_of: the `owners` of functions and of a row value.
    """

    alias: str
    rel: int
    names: tuple[str, ...]
    types: tuple[SqlType | None, ...]
    nullable: list[bool]
    table: Table | None = None
    optional: bool = False
    schemas: tuple[str, ...] = ("public", TEMPORARY_SCHEMA)
    on_read: Callable[[int | None], None] | None = None
    marker: Column | None = None
    is_scalar: bool = False
    joined: Sequence[Visible] | None = None
    origins: Sequence[Origin | None] = ()
    domains: Sequence[Domain | None] = ()
    system: SystemColumns | None = None
    row_type: SqlType | None = None
    used: set[int] | None = None
    item: syntax.FromItem | None = None
    fields_of: Sequence[tuple[str, Sequence[str]]] = ()
    is_catalog: bool = False
    references: int = field(default=0, compare=False)

    def __post_init__(self) -> None:
        if self.table is not None:
            self.schemas = schemas_of(self.table)

    @property
    def owners(self) -> Sequence[tuple[str, Sequence[str]]]:
        """Its columns in runs: the stored name of the relation or type that defines them or "", and their own names."""
        if self.table is not None:
            return [(self.table.name, self.table.column_names)]
        return self.fields_of or [owned_fields(self.row_type)]

    @property
    def owner(self) -> str:
        """The first of the `owners`."""
        return self.owners[0][0]

    def note_reference(self, index: int | None = None) -> None:
        """Record a reference to a column. A system column or an empty row has no `index`."""
        self.references += 1
        if self.on_read is not None:
            self.on_read(index)

    def column(self, index: int) -> Expr:
        """The expression for a column that the statement refers to."""
        self.note_reference(index)
        return self.implicit_column(index) if self.joined is None else self.joined[index].expr()

    def origin(self, index: int, oid_of: Oids) -> Origin | None:
        """The column of a table or view that a column repeats."""
        if self.table is not None:
            return (oid_of.relation(self.table.name), index + 1) if index < len(self.table.columns) else None
        return self.origins[index] if index < len(self.origins) else None

    def domain(self, index: int) -> Domain | None:
        """The domain of a column."""
        if self.joined is not None and not self.domains:
            return self.joined[index].domain()
        if self.table is not None:
            return self.table.columns[index].domain if index < len(self.table.columns) else None
        return self.domains[index] if index < len(self.domains) else None

    def implicit_column(self, index: int) -> Column:
        """The expression for a column that only the executor reads, which needs no privilege."""
        if self.used is not None:
            self.used.add(index)
        return Column(self.types[index], self.nullable[index], self.rel, index, self.names[index])


def schemas_of(relation: Table | View) -> tuple[str, ...]:
    """The schemas that can qualify the columns of a relation."""
    return (split_name(relation.name)[1],)


def _conflict(one: Source, other: Source) -> bool:
    """Whether two relations have the same name. Tables and views of different schemas may, unless it is an alias."""
    return one.alias == other.alias and (
        one.schemas == other.schemas or any((*s.schemas, s.alias) != split_name(s.owner)[1:] for s in (one, other))
    )


@lazy_dataclass()
class Visible:
    """A column that ``*`` and unqualified names see: of a source, or merged by USING.

    Attributes:
        leftmost: the first of the columns that a chain of joins has merged into it.
        mixes_domains: those columns differ in their domains, so it has none.
    """

    name: str
    source: Source | None
    index: int
    merged: Expr | None = None
    leftmost: Visible | None = None
    mixes_domains: bool = False

    def domain(self) -> Domain | None:
        """The column's domain."""
        if self.leftmost is not None:
            return None if self.mixes_domains else self.leftmost.domain()
        return None if self.source is None else self.source.domain(self.index)

    def expr(self) -> Expr:
        """The column's current expression."""
        if self.merged is not None:
            if self.leftmost is not None:
                self.leftmost.expr()  # This counts as a reference to the query of the join.
            return self.merged
        assert self.source is not None
        return self.source.column(self.index)


@lazy_dataclass()
class Scope:
    """The relations of one FROM clause, and the scope around it.

    Attributes:
        relations: the relations whose rows the query reads.
        sources: what a qualified name can refer to. The alias of a join replaces the relations of that join.
        visible: what an unqualified name can refer to.
        out_of_reach: sources of the same statement that this clause must not use, for error messages.
        add_aggregate: takes the aggregates over this scope's columns from the subquery that is being bound.
    """

    context: StatementContext
    parent: Scope | None = None
    relations: list[Source] = field(default_factory=list)
    sources: list[Source] = field(default_factory=list)
    visible: list[Visible] = field(default_factory=list)
    out_of_reach: Sequence[Source] = ()
    add_aggregate: Callable[[syntax.Call, AggregateCall], Expr] | None = None

    @classmethod
    def of(cls, context: StatementContext, *sources: Source) -> Scope:
        """An outermost scope with these relations."""
        scope = cls(context)
        for source in sources:
            scope.add(source)
        return scope

    def copy(self) -> Scope:
        """A scope that later additions to this one do not change."""
        return Scope(self.context, self.parent, [*self.relations], [*self.sources], [*self.visible])

    def add(self, source: Source) -> None:
        """Add a relation."""
        self.relations.append(source)
        self.sources.append(source)
        self.visible += [Visible(name, source, i) for i, name in enumerate(source.names)]

    def add_item(self, node: syntax.FromItem, alias: str, rel: int, columns: Sequence[OutputColumn]) -> Source:
        """Add an item of FROM, with the column names that its alias gives."""
        names = renamed(self.context, [c.name for c in columns], node.alias)
        source = Source(alias, rel, names, tuple(c.type for c in columns), [c.nullable for c in columns])
        source.origins, source.domains = [c.origin for c in columns], [c.domain for c in columns]
        self.add(source)
        return source

    def check_names(self, first: int, middle: int, node: syntax.Node) -> None:
        """Reject a source from position `middle` on that has the name of one between `first` and `middle`."""
        for source in self.sources[middle:]:
            if any(_conflict(other, source) for other in self.sources[first:middle]):
                message = f'table name "{source.alias}" specified more than once'
                raise self.context.error(node, message, sqlstate.DUPLICATE_ALIAS)

    def make_nullable(self) -> None:
        """Mark all columns as nullable."""
        for source in self.relations:
            source.nullable = [True] * len(source.nullable)

    def rels(self) -> frozenset[int]:
        """The relation numbers of this scope alone."""
        return frozenset(source.rel for source in self.relations)

    def outwards(self) -> Iterator[Scope]:
        """This scope and the enclosing ones."""
        scope: Scope | None = self
        while scope is not None:
            yield scope
            scope = scope.parent

    def source(self, alias: str, schema: str | None = None) -> Source | None:
        """Find a relation by name in this scope or an enclosing one."""
        for scope in self.outwards():
            found = [s for s in scope.sources if s.alias == alias and (schema is None or schema in s.schemas)]
            if len(found) > 1:
                raise self.context.error(None, f'table reference "{alias}" is ambiguous', "42P09")
            if found:
                return found[0]
        return None

    def qualifier(self, parts: Sequence[str], node: syntax.Node) -> Source:
        """The relation that ``[[database.]schema.]t`` names before a column or a star."""
        if len(parts) > 3:
            raise self.context.error(node, "improper qualified name (too many dotted names)", sqlstate.SYNTAX_ERROR)
        if len(parts) == 3:
            self.context.names.require_database(parts[0])
        alias = parts[-1]
        source = self.source(alias, parts[-2] if len(parts) > 1 else None)
        if self.context.variables is not None and isinstance(node, syntax.Star):
            source = self._record_variable(node, source) or source
        if source is not None:
            if self.context.name_log is not None:
                self.context.name_log.rows[node.start] = source
            return source
        known = [s for scope in self.outwards() for s in (*scope.relations, *scope.out_of_reach)]
        if any(alias == s.alias or (s.table is not None and alias == bare_name(s.table.name)) for s in known):
            message = f'invalid reference to FROM-clause entry for table "{alias}"'
            hint: Hint = "an alias hides the table, or this part of the statement cannot use it"
        else:
            message = f'missing FROM-clause entry for table "{alias}"'
            hint = partial(did_you_mean, alias, {s.alias for s in self.sources})
        raise self.context.error(node, message, sqlstate.UNDEFINED_TABLE, hint)

    def _record_variable(self, node: syntax.Star, relation: Source | None) -> Source | None:
        """The fields of the variable that ``name.*`` refers to, if it does. `relation` has the same name."""
        uses = self.context.variables
        assert uses is not None
        found, on_conflict = uses.named(node.parts), uses.variables.on_conflict
        if found is None or found[1] < len(node.parts) or not found[0].type.is_record:
            return None
        if relation is not None and on_conflict != "use_variable":
            if on_conflict == "error":
                raise self.context.ambiguous_variable(node)
            return None
        if found[0].type.attributes is None:
            raise self.context.error(node, "record type has not been registered", sqlstate.WRONG_OBJECT_TYPE)
        fields = [Visible(name, None, 0, value) for name, value in self.context.variable_fields(found[0])]
        source = joined_source(node.parts[-1], self.context.new_rel(), fields, [one.name for one in fields])
        source.fields_of = [owned_fields(found[0].type)]
        source.domains = [one.domain for one in getattr(self.context.variable(found[0]).type, "members", ())]
        return source

    def origin(self, expr: Expr) -> Origin | None:
        """The origin of an expression that is an unconverted column of this scope or an enclosing one."""
        if isinstance(expr, Column):
            for scope in self.outwards():
                for source in scope.relations:
                    if source.rel == expr.rel and expr.index < len(source.types):
                        is_unconverted = source.types[expr.index] == expr.type
                        return source.origin(expr.index, self.context.dictionary.oid_of) if is_unconverted else None
        return None

    def has_column(self, name: str) -> bool:
        """Whether an unqualified name is a column of this scope alone."""
        return any(v.name == name for v in self.visible)

    def sees(self, name: str) -> bool:
        """Whether an unqualified name is a value of this scope or an enclosing one, and not a whole row."""
        return any(scope.has_column(name) for scope in self.outwards()) or self._scalar(name) is not None

    def resolve(self, node: syntax.ColumnRef) -> Expr:
        """Resolve a column reference."""
        *qualifier, name = node.parts
        if not qualifier:
            return self._unqualified(name, node)
        source = self.qualifier(qualifier, node)
        matches = [i for i, other in enumerate(source.names) if other == name]
        if len(matches) > 1:
            raise self.context.error(node, f'column reference "{name}" is ambiguous', sqlstate.AMBIGUOUS_COLUMN)
        if matches:
            return self._column(node, Visible(name, source, matches[0]))
        if source.is_scalar and name == source.alias:  # The alias also names the function's only column.
            return source.column(0)
        message = f"column {qualifier[-1]}.{name} does not exist"
        raise self.context.error(node, message, sqlstate.UNDEFINED_COLUMN, lambda: did_you_mean(name, source.names))

    def _unqualified(self, name: str, node: syntax.ColumnRef) -> Expr:
        for scope in self.outwards():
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
                return self._column(node, matches[0])
        value = self._scalar(name)
        if value is not None:
            return value

        def hint() -> str | None:
            near = did_you_mean(name, {"distinct", *(v.name for scope in self.outwards() for v in scope.visible)})
            if near is None and self.context.text.startswith('"', node.start):
                return "use double quotes for names and single quotes for strings"
            return near

        raise self.context.error(node, f'column "{name}" does not exist', sqlstate.UNDEFINED_COLUMN, hint)

    def _column(self, node: syntax.ColumnRef, column: Visible) -> Expr:
        if self.context.name_log is not None:
            self.context.name_log.columns[node.start] = referent(self, column)
        return column.expr()

    def _scalar(self, alias: str) -> Expr | None:
        source = self.source(alias)
        return source.column(0) if source is not None and source.is_scalar else None


def alias_of(node: syntax.TableRef) -> str:
    """The name that a table has in its statement."""
    return (node.alias and node.alias.name) or bare_name(node.parts[-1])


def renamed(context: StatementContext, names: Sequence[str], alias: syntax.Alias | None) -> tuple[str, ...]:
    """The names of a relation's columns, of which an alias may replace the first ones."""
    if alias is None or not alias.columns:
        return tuple(names)
    if len(alias.columns) > len(names):
        message = f'table "{alias.name}" has {len(names)} columns available but {len(alias.columns)} columns specified'
        raise context.error(alias, message, sqlstate.INVALID_COLUMN_REFERENCE)
    if any(column.type is not None for column in alias.columns):
        message = "a column definition list is only allowed for functions returning record"
        raise context.error(alias, message, sqlstate.SYNTAX_ERROR)
    return *(column.name for column in alias.columns), *names[len(alias.columns) :]


def joined_source(alias: str, rel: int, columns: Sequence[Visible], names: Sequence[str]) -> Source:
    """The source that the alias of a join or of its USING clause names."""
    types = tuple(one.expr().type if one.source is None else one.source.types[one.index] for one in columns)
    return Source(alias, rel, tuple(names), types, [True] * len(types), schemas=(), joined=columns)


def table_source(table: Table, alias: str, rel: int) -> Source:
    """The source that a table is in FROM."""
    nullable = list(map(table.may_be_null, table.columns))
    return Source(alias, rel, table.column_names, table.column_types, nullable, table)


def field_referents(kind: SqlType) -> list[Referent]:
    """The fields of a value, for the `NameLog`."""
    source = Source("", 0, tuple(name for name, _ in kind.attributes or ()), (), [], fields_of=[owned_fields(kind)])
    return [Referent(name, source, at, (), True) for at, name in enumerate(source.names)]


def owned_fields(kind: SqlType | None, names: Sequence[str] = ()) -> tuple[str, Sequence[str]]:
    """An item of `Source.owners` for a composite type. Any other type has the columns `names`."""
    return (relation_of(kind.name), kind.shape.names) if isinstance(kind, Composite) else ("", names)
