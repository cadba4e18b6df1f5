"""Folds the parts of a condition that read no column, so that its text does not depend on the session."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

from exdbsql.engine.query.binder.definitions import ROW_REL
from exdbsql.engine.query.binder.queries.query import row_binder
from exdbsql.engine.query.ir.plan import walk as walk_plan
from exdbsql.engine.query.ir.volatility import is_volatile_call
from exdbsql.engine.query.parser.lexical import Literal
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.parameter_types import own_type
from exdbsql.engine.query.semantics.scope import table_source
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import Placeholders, parse_expression
from exdbsql.schema.syntax.tree import children, find_all, walk
from exdbsql.schema.syntax.unparse import unparse
from exdbsql.schema.types.sql_types import DATE, INTEGER, TEXT, TIMESTAMP, TIMESTAMPTZ, SqlType, array_of
from exdbsql.schema.types.type_names import stored_type_sql
from exdbsql.schema.values.adaptation import adapt
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.date_style import DEFAULT
from exdbsql.schema.values.enum_value import EnumValue

PLACE: Final = "a row filter"
_LITERALS: Final = (syntax.String, syntax.Number, syntax.Boolean, syntax.Null)

Evaluate = Callable[[list[str]], Sequence[Any]]
"""Returns the values of SQL expressions in the session."""


def refused(what: str, hint: str | None = None) -> NotSupportedError:
    """Return the error for something that a condition cannot have."""
    return NotSupportedError(f"cannot use {what} in {PLACE}", hint=hint)


def constant_sql(value: Any, kind: SqlType) -> str:
    """Return a value as SQL that means the same in every session."""
    kind = kind.unconstrained
    if kind == INTEGER and value is not None and value >= 0:
        return str(kind.coerce(value))
    text = "NULL" if value is None else quote_text(DEFAULT.run(kind.format, kind.coerce(value)))
    return f"CAST({text} AS {stored_type_sql(kind)})"


def with_parameters(condition: syntax.Expression, values: Sequence[Any]) -> str:
    """Return the text of a condition with constants in place of its placeholders."""

    def replace(node: syntax.Node) -> str | None:
        if not isinstance(node, syntax.Parameter):
            return None
        if node.number >= len(values):
            raise ProgrammingError(f"there is no parameter ${node.number + 1}", sqlstate=sqlstate.UNDEFINED_PARAMETER)
        return _parameter_sql(adapt(values[node.number]))

    return unparse(condition, PLACE, replace)


def _parameter_sql(value: Any) -> str:
    """As in other statements, the context gives a type to None, to strings and to lists of them."""
    if value is None:
        return "NULL"
    if isinstance(value, str | EnumValue):
        return quote_text(TEXT.coerce(value))
    kind, texts = own_type(value), array_of(TEXT)
    if isinstance(value, list | tuple | Array) and kind in (None, texts):
        return quote_text(texts.format(texts.coerce(value)))
    if kind is None:
        raise refused(f"a parameter of the class {type(value).__name__}")
    return constant_sql(value, kind)


def folded(condition: str, table: Table, names: Names, evaluate: Evaluate) -> str:
    """Return a condition over `table` with unqualified columns, and with constants for its parts without columns.

    Raises:
        NotSupportedError: it has a subquery, a volatile function, or a user-defined function of a column.
        Error: binding or `evaluate` fails.
    """
    tree = parse_expression(condition)
    with_parameters(tree, ())  # refuses placeholders and subqueries
    context = _bind(condition, tree, table, names)
    parts = _constant_parts(tree, context)
    casts = [
        f"CAST({unparse(node, PLACE)} AS {names.shown_sql(stored_type_sql(kind))})" for node, kind in parts.items()
    ]
    values = dict(zip(parts, evaluate(casts) if casts else (), strict=True))

    def replace(node: syntax.Node) -> str | None:
        if isinstance(node, syntax.Expression) and node in parts:
            return constant_sql(values[node], parts[node])
        if node in context.called:
            raise refused(f"the user-defined function {bare_name(context.called[node].name)}")
        if not isinstance(node, syntax.ColumnRef):
            return None
        if not table.has_column(node.parts[-1]):
            raise refused("a system column or a whole row")
        return quote_name(node.parts[-1])

    for cast in walk(tree, lambda node: node not in parts):
        if (
            isinstance(cast, syntax.Cast)
            and cast not in parts
            and names.type(cast.type.parts) in names.dictionary.types
        ):
            raise refused(f"a cast to the user-defined type {cast.type.text}")
    return unparse(tree, PLACE, replace)


def _bind(text: str, tree: syntax.Expression, table: Table, names: Names) -> StatementContext:
    """Bind a condition to find the types of its parts. Strings are lifted, so that their slots get their types."""
    strings = [Literal(node.start, node.value, None) for node in find_all(tree, syntax.String)]
    context = StatementContext(text, names.dictionary, Placeholders(), strings, tree, next_rel=ROW_REL, node_types={})
    context.names = names
    row = table_source(table, bare_name(table.name), ROW_REL)
    bound = row_binder(context, "WHERE", row).condition(tree)
    for call in filter(is_volatile_call, walk_plan(bound)):
        raise refused(f"the volatile function {bare_name(call.name)}")
    return context


def _constant_parts(tree: syntax.Expression, context: StatementContext) -> dict[syntax.Expression, SqlType]:
    """Return the largest parts to evaluate, with their types. A constant would lose the effect of COLLATE."""
    variable: set[syntax.Node] = set()
    for node in reversed(list(walk(tree))):
        if isinstance(node, syntax.ColumnRef | syntax.Collate) or not variable.isdisjoint(children(node)):
            variable.add(node)
    parts: dict[syntax.Expression, SqlType] = {}
    for node in walk(tree, lambda node: node not in parts):
        if isinstance(node, syntax.Expression) and node not in variable and (kind := _folded_type(node, context)):
            parts[node] = kind.unconstrained
    for node in _compared_with_timestamptz(tree, context):
        if parts.get(node) in (DATE, TIMESTAMP):  # the implicit conversion needs the session's time zone
            parts[node] = TIMESTAMPTZ
    return parts


def _compared_with_timestamptz(tree: syntax.Expression, context: StatementContext) -> Iterator[syntax.Expression]:
    types = context.node_types or {}
    for node in walk(tree):
        match node:
            case syntax.Operator(op="=" | "<>" | "<" | "<=" | ">" | ">="):
                pairs = [(node.left, node.right), (node.right, node.left)]
            case syntax.Between():
                pairs = [(node.operand, node.low), (node.operand, node.high)]
            case _:
                continue
        yield from (other for one, other in pairs if (kind := types.get(one)) and kind.unconstrained == TIMESTAMPTZ)


def _folded_type(node: syntax.Expression, context: StatementContext) -> SqlType | None:
    """Return the type of a part without columns, or None if the part can stay as it is."""
    if isinstance(node, syntax.String):
        kind = context.slots[context.slot_of_offset[node.start]].type
        scalars = [one.subtype or one for one in kind.scalar_types] if kind else []
        return kind if any(one.is_enum or one.name.startswith(("date", "time")) for one in scalars) else None
    kind = (context.node_types or {}).get(node)
    return None if kind is None or isinstance(node, _LITERALS) or (kind.element or kind).name == "record" else kind
