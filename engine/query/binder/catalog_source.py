"""Supplies the parts of the system catalogs that require binding: view columns and printed definitions."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property, lru_cache
from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.printing.deparse import ARGUMENTS_ID, deparse
from exdbsql.engine.query.binder.printing.shown_names import has_rivals, with_shown_calls, with_shown_objects
from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.binder.queries.view_rules import Updatability
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.catalog.system_dictionary import system_dictionary
from exdbsql.engine.query.catalog.view_text import with_column_names
from exdbsql.engine.query.ir.plan import Origin, output_columns
from exdbsql.engine.query.semantics.collation_keys import result_collations
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope, table_source
from exdbsql.schema.bound.binder import explicit_query
from exdbsql.schema.catalogs.declarations import relations_in
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.statements import split_statements
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.lexer.tokens import tokenize, top_level
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.names.search_path import Names, SearchPath
from exdbsql.schema.model.objects.access import PUBLIC, SUPERUSER
from exdbsql.schema.model.objects.domains import VALUE, as_table
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.row_types import system_columns
from exdbsql.schema.model.objects.table import Column, Table, TableKind
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import Placeholders, parse_statement
from exdbsql.schema.syntax.stored_forms import as_new
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.pseudo_types import is_pseudo
from exdbsql.schema.types.sql_types import TEXT, SqlType
from exdbsql.schema.versioning.overrides import bind_stored

_UNBOUND: Final = (DataError, NotSupportedError, ProgrammingError)
"""The errors of a view that no longer binds after an upgrade. The catalogs list it without columns."""


def _items(text: str) -> Iterator[str]:
    """The expressions of a list, such as ``pg_index.indexprs``."""
    start = 0
    for token in top_level(tokenize(text)):
        if token.is_symbol(","):
            yield text[start : token.start]
            start = token.end
    yield text[start:]


class BoundSource(CatalogSource):
    """Binds each definition when it is first needed."""

    def __init__(self, names: Names) -> None:
        super().__init__(names)
        self._columns: dict[str, tuple[Column, ...]] = {}
        self._origins: dict[str, list[Origin]] = {}

    @cached_property
    def _updatability(self) -> Updatability:
        return Updatability(self.dictionary)

    def system(self, database: str = "") -> CatalogSource:
        is_owner = not database or self.access.is_member(self.role, SUPERUSER, inherited=True)
        return _system_source(self.dictionary.new, database, is_owner)

    def _query(self, name: str) -> str:
        return (self.dictionary.views.get(name) or self.dictionary.tables[name]).query or ""

    def _query_columns(self, name: str) -> tuple[Column, ...]:
        if name not in self._columns:
            try:
                self._columns[name] = self._bound_columns(name)
            except _UNBOUND:
                self._columns[name] = ()
        return self._columns[name]

    def _bound_columns(self, name: str) -> tuple[Column, ...]:
        context = StatementContext(self._query(name), self.dictionary, Placeholders(), ())
        context.only_checks = True
        _, plan = QueryBinder(context).bind_text(context.text, 0)
        columns, collations = output_columns(plan), result_collations(self.dictionary, plan)
        self._origins[name] = [one.origin or (0, 0) for one in columns]
        return tuple(
            Column(one.name, one.type or TEXT, domain=one.domain, collation=collations.get(at))
            for at, one in enumerate(columns)
        )

    def view_columns(self, name: str) -> tuple[Column, ...]:
        view, columns = self.dictionary.views[name], self._query_columns(name)
        if not columns:
            return ()
        names, defaults = (*view.columns, *(one.name for one in columns[len(view.columns) :])), dict(view.defaults)
        return tuple(replace(old, name=new, default=defaults.get(new)) for new, old in zip(names, columns, strict=True))

    def column_origins(self, name: str) -> list[tuple[str, Origin]]:
        own, declared = ([c.name for c in columns] for columns in (self._query_columns(name), self.columns(name)))
        origins = self._origins.get(name, [])
        if len(own) != len(declared):  # See `column_positions`.
            origins = [origins[own.index(one)] if own.count(one) == 1 else (0, 0) for one in declared]
        return list(zip(declared, origins, strict=True))

    def accepted_changes(self, name: str, column: int | None = None, *, with_triggers: bool = False) -> frozenset[str]:
        try:
            return self._updatability.events(name, with_triggers, None if column is None else {column - 1})
        except _UNBOUND:
            return frozenset()

    def _parsed(
        self, text: str, table: Table | None, aliases: tuple[str, ...] = (), types: Sequence[SqlType] = ()
    ) -> tuple[ExpressionBinder, list[syntax.Expression]]:
        parsed = parse_statement(f"SELECT {text}")
        context = StatementContext.of(parsed, self.dictionary, ())
        context.node_types = {}
        for slot, kind in zip(context.slots, types, strict=False):
            slot.type = kind
        scope = Scope(context)
        if table is not None:
            for alias in aliases or (bare_name(table.name),):
                scope.add(table_source(table, alias, context.new_rel()))
        assert isinstance(parsed.tree, syntax.Select)
        nodes = [target.value for target in parsed.tree.targets]
        return QueryBinder(context).expressions(scope, "a definition"), nodes

    def _printed(
        self, text: str, table: Table | None, pretty: bool, aliases: tuple[str, ...] = (), types: Sequence[SqlType] = ()
    ) -> str:
        """An expression with its implicit casts. These take part in the choice of its names, so it is bound again."""
        text = as_new(text)
        binder, nodes = bind_stored(self._parsed, text, table, aliases, types)
        text = deparse(binder, nodes[0], text, self.names, pretty=pretty) if nodes else text
        if nodes and has_rivals(text, self.names):
            binder, (node,) = bind_stored(self._parsed, text, table, aliases, types)
            text = with_shown_calls(node, binder.context, lambda: binder.bind(node), self.names).removeprefix("SELECT ")
        return with_shown_objects(text, self.names)

    def expression_sql(self, text: str, table: Table | None, pretty: bool = False) -> str:
        table = table or (self._domain_row(text) if VALUE in text else None)
        return ", ".join(self._printed(part, table, pretty) for part in _items(text))

    def _domain_row(self, text: str) -> Table | None:
        """``pg_get_expr`` gets no relation for the check of a domain, so only the text can tell the type of VALUE."""
        found = {one.base: one for one in self.domains.values() if any(text == own.expression for own in one.checks)}
        return as_table(*found.values()) if len(found) == 1 else None

    def value_sql(self, text: str, target: SqlType) -> str:
        base = base_and_domain(target)[0]
        if isinstance(self._parsed(text, None)[1][0], syntax.String | syntax.Null):
            if is_pseudo(base):
                return f"{text}::unknown"
            text = f"{text}::{base}"
        return self.expression_sql(text, None)

    def condition_sql(self, text: str, relation: str, pretty: bool = False) -> str:
        return self._printed(text, self.dictionary.tables.get(relation), pretty, ("old", "new"))

    def body_sql(self, routine: Routine) -> str:
        if routine.body_form == "atomic":
            statements = split_statements(self._shown(StoredText(routine.body, "body", routine)))
            return "BEGIN ATOMIC\n" + "".join(f" {text};\n" for text, _ in statements) + "END"
        types = [base_and_domain(self.routine_type(one.type))[0] for one in routine.inputs]
        columns = tuple(Column(one.name, t) for one, t in zip(routine.inputs, types, strict=True) if one.name)
        arguments = Table(ARGUMENTS_ID, bare_name(routine.name), TableKind.LOCAL, columns)
        return f"RETURN {self._printed(routine.body, arguments, False, types=types)}"

    def expression_type(self, text: str, table: Table) -> SqlType:
        binder, nodes = bind_stored(self._parsed, text, table)
        return bind_stored(binder.bind, nodes[0]).type or TEXT

    def _shown(self, stored: StoredText) -> str:
        return self.dictionary.binder.shown(stored, self.names, False)

    def query_sql(self, name: str) -> str:
        view = self.dictionary.views.get(name) or self.dictionary.tables[name]
        if not self._query_columns(name):
            return f" {self._shown(StoredText(self._query(name), 'query', view))};"
        query = self._shown(StoredText(explicit_query(view, self.dictionary), "query", view))
        own, declared = ([c.name for c in columns] for columns in (self._query_columns(name), self.columns(name)))
        return f" {with_column_names(query, own, declared)};"


class _SystemSource(BoundSource):
    """Lists the system relations. A system view has declared columns and no query."""

    def view_columns(self, name: str) -> tuple[Column, ...]:
        _, schema, own = split_name(name)
        return system_columns(relations_in(schema)[own])

    def query_sql(self, name: str) -> str:
        return ""


@lru_cache(maxsize=8)
def _system_source(new: type[Dictionary], database: str, is_owner: bool) -> BoundSource:
    """The system relations, as their owner or another role sees them in a database of this name."""
    path = SearchPath(user=SUPERUSER if is_owner else PUBLIC, default_database=database)
    return _SystemSource(Names(system_dictionary(new), path))
