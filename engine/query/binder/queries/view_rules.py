"""Finds the columns of views, and which are automatically updatable by the rules of PostgreSQL's CREATE VIEW."""

from __future__ import annotations

from functools import cache, partial
from typing import Final, NamedTuple

from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.binder.row_types import type_of_view
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.outputs import settle
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import note_names
from exdbsql.schema.model.objects.table import Table, View
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import Placeholders, parse_query, parse_statement
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.versioning.overrides import bind_stored

EVENTS: Final = frozenset({"INSERT", "UPDATE", "DELETE"})
NO_COLUMNS: Final = "Views that have no updatable columns are not automatically updatable."
_COMPUTATIONS: Final = {p.Aggregate: "aggregate", p.Window: "window", p.ProjectSet: "set-returning"}


class SimpleView(NamedTuple):
    """A view whose rows are rows of one relation, `base`.

    Attributes:
        item: that relation in FROM.
        positions: for each column, the position of the column of `base` that it repeats, or None if it is computed.
    """

    view: View
    query: syntax.Select
    item: syntax.TableRef
    base: Table | View
    row_type: Composite
    positions: tuple[int | None, ...]

    @property
    def has_updatable_column(self) -> bool:
        """Whether INSERT and UPDATE have anything to assign."""
        return any(at is not None for at in self.positions)


def has_instead_of(dictionary: Dictionary, view: View, event: str) -> bool:
    """Whether a trigger carries out an event on a view."""
    return any(one.timing == "INSTEAD OF" and event in one.events for one in dictionary.triggers.get(view.name, ()))


def simple_view(dictionary: Dictionary, view: View) -> SimpleView | str:
    """The view's relation and columns, or the reason why it is not automatically updatable."""
    found = bind_stored(_analyzed, dictionary, view)
    return f"Views {found} are not automatically updatable." if isinstance(found, str) else found


def _analyzed(dictionary: Dictionary, view: View) -> SimpleView | str:
    query, no_base = parse_query(view.query), "that do not select from a single table or view"
    if clause := _forbidden_clause(query):
        return f"containing {clause}"
    if not isinstance(query, syntax.Select):
        return no_base
    context = StatementContext(view.query, dictionary, Placeholders(), (), query, only_checks=True)
    plan = settle(context, QueryBinder(context).bind(query, None))
    if kind := _computation(plan, is_sorted=bool(query.order)):
        return f"that return {kind} functions"
    if len(query.from_) != 1 or not isinstance(item := query.from_[0], syntax.TableRef):
        return no_base
    base = context.view(item) or dictionary.tables.get(context.relation_name(item))
    if base is None or (isinstance(base, Table) and base.query is not None):
        return no_base
    if item.sample is not None:
        return "containing TABLESAMPLE"
    columns = p.output_columns(plan)
    positions = tuple(None if one.origin is None else one.origin[1] - 1 for one in columns)
    return SimpleView(view, query, item, base, type_of_view(dictionary, view, plan), positions)


def _forbidden_clause(query: syntax.Query) -> str | None:
    clauses: dict[str, object] = {"UNION, INTERSECT, or EXCEPT": isinstance(query, syntax.SetOperation)}
    if isinstance(query, syntax.Select):
        clauses = {"DISTINCT": query.is_distinct or query.distinct_on, "GROUP BY": query.group, "HAVING": query.having}
    clauses |= {"WITH": query.with_, "LIMIT or OFFSET": query.limit or query.offset}
    return next(filter(clauses.get, clauses), None)


def _computation(plan: p.Plan | None, *, is_sorted: bool) -> str | None:
    """The kind of function that combines or multiplies the query's rows. Its sort may be inside a `Derived`."""
    while plan is not None and type(plan) not in _COMPUTATIONS:
        is_sorted &= not isinstance(plan, p.Sort)
        plan = plan.plan if is_sorted and isinstance(plan, p.Derived) else getattr(plan, "child", None)
    return None if plan is None else _COMPUTATIONS[type(plan)]


class Updatability:
    """Answers the system catalogs. Each view is bound once."""

    def __init__(self, dictionary: Dictionary) -> None:
        self._dictionary = dictionary
        self._simple_view = cache(partial(simple_view, dictionary))

    @recursive
    def events(self, name: str, with_triggers: bool, positions: set[int] | None) -> frozenset[str]:
        """The changes that a relation accepts. INSERT and UPDATE must be able to assign one of the `positions`."""
        dictionary = self._dictionary
        if (view := dictionary.views.get(name)) is None:
            return EVENTS if name in dictionary.tables and dictionary.tables[name].query is None else frozenset()
        events = frozenset(one for one in EVENTS if with_triggers and has_instead_of(dictionary, view, one))
        if isinstance(simple := self._simple_view(view), str):
            return events
        below = {
            to for at, to in enumerate(simple.positions) if to is not None and (positions is None or at in positions)
        }
        return events | (self.events(simple.base.name, with_triggers, below) & (EVENTS if below else {"DELETE"}))


def checked_plan(dictionary: Dictionary, view: View) -> p.Plan:
    """Bind the query of a view by itself, to validate it or to find its columns."""
    parsed = parse_statement(view.query)
    context = StatementContext.of(parsed, dictionary, ())
    context.only_checks = True
    assert isinstance(parsed.tree, syntax.Query)
    return settle(context, QueryBinder(context).bind(parsed.tree, None))


def view_row_type(dictionary: Dictionary, view: View) -> Composite:
    """The type of a view's rows."""
    note_names(view.name)
    return type_of_view(dictionary, view, checked_plan(dictionary, view))
