"""Parses SCATTER, GATHER, EVICT and QUARANTINE::

    SCATTER [TABLE] {table, … | ALL} TO   {ALL | CONNECTED | [NODE] 1, …} [ON CONFLICT KEEP {SOURCE | TARGET}]
    GATHER  [TABLE] {table, … | ALL} FROM {ALL | CONNECTED | [NODE] 1, …} [ON CONFLICT KEEP {SOURCE | TARGET}]
    GATHER  [TABLE] {table, … | ALL} FROM [NODE] 1 RELOAD
    EVICT   [TABLE] table, … RECEIVED BY [NODE] 1, … [CASCADE]
    QUARANTINE RETRY [TABLE] {table, … | ALL} [FROM [NODE] 1, …] [ON CONFLICT KEEP {SOURCE | TARGET}]
    QUARANTINE {ACCEPT | DISCARD} [TABLE] {table, … | ALL} [FROM [NODE] 1, …]

A table is ``name [WHERE condition]``. The condition belongs to that table alone. After the last of several tables it
could be read as belonging to all, so it needs parentheses there, unless every table has one.
"""

from dataclasses import field
from typing import Any, Final

from exdbsql.cluster.information import CONNECTED, ExchangeNodes
from exdbsql.commands.statement import Control
from exdbsql.engine.query.filters.constants import with_parameters
from exdbsql.engine.query.semantics.parameters import in_order
from exdbsql.schema.distribution.shipment import ACCEPT, DISCARD, RELOAD, SIDES
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.nodes import Expression
from exdbsql.schema.syntax.operators import read_expression
from exdbsql.schema.syntax.reader import END, Placeholders, Reader, syntax_error
from exdbsql.schema.types.utility_reader import UtilityReader

QUARANTINE_HINT: Final = (
    "TABLE exdb_quarantine lists the rows that this node has set aside. QUARANTINE RETRY ALL applies those that now "
    "fit. With ACCEPT in place of RETRY, they apply without the rights of their site. DISCARD undoes them."
)


@lazy_dataclass(frozen=True)
class Conditions:
    """The WHERE clauses of a statement.

    Attributes:
        query: a query with the same conditions, whose plan gives the types of the placeholders.
    """

    by_table: dict[str, Expression] = field(default_factory=dict)
    placeholders: Placeholders = field(default_factory=Placeholders)
    query: str = ""

    def texts(self, parameters: Any) -> dict[str, str]:
        """Return the condition of each table, with constants for the parameters."""
        values = in_order(self.placeholders, parameters)
        return {table: with_parameters(condition, values) for table, condition in self.by_table.items()}


@lazy_dataclass(frozen=True)
class Exchange(Control):
    """SCATTER (`push`) or GATHER; None means all. `keep` is one of `SIDES`, `RELOAD` or None."""

    push: bool
    tables: tuple[str, ...] | None
    nodes: ExchangeNodes
    keep: str | None = None
    where: Conditions = field(default_factory=Conditions)
    parameters: Any = None


@lazy_dataclass(frozen=True)
class Evict(Control):
    """EVICT."""

    tables: tuple[str, ...]
    nodes: tuple[int, ...]
    where: Conditions
    parameters: Any = None
    cascade: bool = False


@lazy_dataclass(frozen=True)
class Quarantine(Control):
    """QUARANTINE; None means all. `keep` is `ACCEPT`, `DISCARD`, or that of an `Exchange` for a retry."""

    tables: tuple[str, ...] | None
    nodes: tuple[int, ...] | None
    keep: str | None
    where: Conditions
    parameters: Any = None


def read_exchange(reader: UtilityReader, *, push: bool) -> Exchange:
    """Read what follows SCATTER or GATHER."""
    reader.accept_one_of("table", "tables")
    if reader.key in (END, "to", "from"):
        raise reader.error(expected="the name of a DISTRIBUTED table, or ALL")
    tables, where = (None, Conditions()) if reader.accept("all") else _tables(reader)
    _refuse_where(reader)
    reader.expect("to" if push else "from")
    nodes: ExchangeNodes = None if reader.accept("all") else CONNECTED if reader.accept(CONNECTED) else _nodes(reader)
    _refuse_where(reader)
    if push or not reader.next_is(RELOAD):
        return Exchange(push, tables, nodes, _keep(reader), where)
    if not isinstance(nodes, tuple) or len(nodes) > 1:
        raise reader.error(hint="RELOAD takes the rows of one node.")
    reader.take()
    return Exchange(push, tables, nodes, RELOAD, where)


def read_evict(reader: UtilityReader) -> Evict:
    """Read what follows EVICT."""
    reader.accept_one_of("table", "tables")
    tables, where = _tables(reader)
    reader.expect("received", "by")
    nodes = _nodes(reader)
    _refuse_where(reader)
    return Evict(tables, nodes, where, cascade=reader.accept("cascade"))


def read_quarantine(reader: UtilityReader) -> Quarantine:
    """Read what follows QUARANTINE."""
    if not (action := reader.accept_one_of("retry", ACCEPT, DISCARD)):
        raise reader.error(hint=QUARANTINE_HINT)
    reader.accept_one_of("table", "tables")
    tables, where = (None, Conditions()) if reader.accept("all") else _tables(reader)
    nodes = _nodes(reader) if reader.accept("from") and not reader.accept("all") else None
    _refuse_where(reader)
    return Quarantine(tables, nodes, _keep(reader) if action == "retry" else action, where)


def _refuse_where(reader: UtilityReader) -> None:
    if reader.next_is("where"):
        raise reader.error(hint="Write WHERE after the name of its table.")


def _tables(reader: UtilityReader) -> tuple[tuple[str, ...], Conditions]:
    expressions = Reader(reader.text)
    expressions.departures = None
    tables: list[str] = []
    conditions: dict[str, Expression] = {}
    queries: list[str] = []
    bare_at = None
    while not tables or reader.accept(","):
        start, bare_at = reader.start, None
        name = ".".join(reader.dotted_name("the name of a DISTRIBUTED table"))
        tables.append(name)
        if reader.accept("where"):
            bare_at = None if reader.text.startswith("(", reader.start) else reader.start
            conditions[name] = _condition(reader, expressions)
            queries.append(f"SELECT 1 FROM {reader.slice(start, reader.end)}")
    if bare_at is not None and len(queries) < len(tables):
        hint = "Give each table its own WHERE, or put the condition in parentheses to confirm this."
        raise syntax_error(reader.text, bare_at, f'the condition would apply only to table "{tables[-1]}"', hint)
    return tuple(tables), Conditions(conditions, expressions.placeholders, " UNION ALL ".join(queries))


def _condition(reader: UtilityReader, expressions: Reader) -> Expression:
    """Read an expression with the parser of queries, and move `reader` past it."""
    while expressions.start < reader.end:
        expressions.take()
    condition = read_expression(expressions)
    while reader.end < expressions.end:
        reader.take()
    return condition


def _keep(reader: UtilityReader) -> str | None:
    if not reader.accept("on"):
        return None
    reader.expect("conflict")
    reader.expect("keep")
    return reader.expect_one_of(*SIDES, expected="SOURCE or TARGET")


def _nodes(reader: UtilityReader) -> tuple[int, ...]:
    reader.accept_one_of("node", "nodes")
    nodes: list[int] = []
    while not nodes or reader.accept(","):
        if reader.key == "-":
            raise reader.error(expected="the id of a node")
        nodes.append(reader.integer("the id of a node"))
    return tuple(nodes)
