"""Checks a condition and compiles it to a function of a row. A row matches if the condition is true."""

import re
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from exdbsql.engine.mvcc.base.expression_errors import with_known_errors
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.query.binder.definitions import ROW_REL, new_expression
from exdbsql.engine.query.codegen.function import compile_function, expression_compiler
from exdbsql.engine.query.filters.constants import PLACE, refused
from exdbsql.engine.query.filters.stored_text import from_stored
from exdbsql.engine.query.ir.expressions import Call, Clock, Column, Compare, Const, Expr, conjuncts, null
from exdbsql.engine.query.ir.plan import rewrite, walk
from exdbsql.engine.query.ir.zone_dependence import depends_on_zone
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.semantics import operators
from exdbsql.schema.distribution.knowledge import SITE_FILTER, is_site_filter
from exdbsql.schema.distribution.shipment import RowChoice, RowFilter
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax import tree
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.types.sql_types import TIMESTAMPTZ, SqlType
from exdbsql.schema.values.date_style import DEFAULT, DateStyle, current

_LONGEST_SITE_FILTER: Final = 4000
_CONSTANTS: Final = syntax.String, syntax.Number, syntax.Boolean, syntax.Null
_TESTS: Final = (
    syntax.Logical,
    syntax.Not,
    syntax.IsNull,
    syntax.IsTruth,
    syntax.IsDistinct,
    syntax.Between,
    syntax.InList,
)
_CHEAP: Final = *_CONSTANTS, *_TESTS, syntax.ColumnRef, syntax.TypeName, syntax.Array


def row_filter(text: str, table: Table, dictionary: Dictionary) -> RowFilter:
    """Compile the stored text of a row filter, which may come from another node.

    Raises:
        Error: the text does not fit the table, or its result can differ between nodes or times.
    """
    if is_site_filter(text):
        if not (text := text.removeprefix(SITE_FILTER)):
            return RowFilter(lambda _: True, lambda _: True)
        _require_cheap(text)
    condition = _bound(from_stored(text, table, dictionary), table, dictionary)
    _require_immutable(condition)
    matches = _compiled(condition, dictionary, DEFAULT)
    positions = table.key_positions
    read = {part.index for part in walk(condition) if isinstance(part, Column)}
    if not is_decided_by_key(table, read):
        return RowFilter(matches, None)
    places = [positions.index(at) if at in read else None for at in range(max(read, default=0) + 1)]

    def matches_key(key: Key) -> bool:
        parts = key if len(positions) > 1 else (key,)
        return matches(tuple([None if at is None else parts[at] for at in places]))

    return RowFilter(matches, matches_key)


def is_decided_by_key(table: Table, read: set[int]) -> bool:
    """Whether a condition on these columns has one result for all versions of a row."""
    return all(at in table.key_positions and _has_one_spelling(table.columns[at].type) for at in read)


def _require_cheap(text: str) -> None:
    """A confined site must not make the hub compute for long."""
    if len(text) > _LONGEST_SITE_FILTER or not all(map(_is_cheap, tree.walk(parse_expression(text.partition(" ")[2])))):
        raise NotSupportedError(
            "the row filter of a confined site can only compare columns with constants",
            hint=f"Use a policy for other conditions, and for more than {_LONGEST_SITE_FILTER} characters.",
        )


def _is_cheap(node: syntax.Node) -> bool:
    match node:
        case syntax.Operation():
            return node.op in ("=", "<>", "!=", "<", "<=", ">", ">=", "-") and not node.name
        case syntax.Cast():
            return isinstance(node.operand, _CONSTANTS) and not re.search(r"[0-9]{4}", node.type.text)
    return isinstance(node, _CHEAP)


def local_predicate(text: str, table: Table, dictionary: Dictionary, style: DateStyle) -> RowChoice:
    """Compile a folded condition for use on this node. Stable functions see `style` and the present time."""
    now = Const(TIMESTAMPTZ, False, datetime.now(UTC))
    condition = rewrite(_bound(text, table, dictionary), lambda part: now if isinstance(part, Clock) else None)
    return RowChoice(_compiled(condition, dictionary, style), _bounds(condition))


def _bounds(condition: Expr) -> dict[int, tuple[Any, Any]]:
    """Find the comparisons of a column with a constant that the order of an index agrees with."""
    lows: dict[int, Any] = {}
    highs: dict[int, Any] = {}
    for part in conjuncts(rewrite(condition, _without_integer_cast)):
        match part:
            case Compare(op=op, left=Column() as column, right=Const() as bound):
                is_low, is_high = op in ("==", ">", ">="), op in ("==", "<", "<=")
            case Compare(op=op, left=Const() as bound, right=Column() as column):
                is_low, is_high = op in ("==", "<", "<="), op in ("==", ">", ">=")
            case _:
                continue
        kind, other = column.known_type, bound.known_type
        is_alike = kind.name == other.name or (kind.is_integer and other.is_integer)
        if is_alike and _has_one_spelling(kind) and (op == "==" or not kind.is_text):
            lows.update({column.index: bound.value} if is_low else {})
            highs.update({column.index: bound.value} if is_high else {})
    return {at: (lows.get(at), highs.get(at)) for at in lows | highs}


def _without_integer_cast(part: Expr) -> Expr | None:
    if isinstance(part, Call) and part.name == "cast" and all(one.known_type.is_integer for one in (part, *part.args)):
        return part.args[0]
    return None


def _bound(text: str, table: Table, dictionary: Dictionary) -> Expr:
    context, node, value = DEFAULT.run(new_expression, text, dictionary, table, ROW_REL, PLACE)
    for routine in context.called.values():
        raise refused(f"the user-defined function {routine.name}")
    for part in walk(value):
        if isinstance(part, Call) and (part.routine or part.volatility == "volatile" or "txn" in part.template):
            raise refused(f"the function {part.name}", "A function of a column must not depend on the session.")
    return operators.boolean(context, node, value, "WHERE")


def _require_immutable(condition: Expr) -> None:
    if any(_reads_zone(part) for part in walk(condition) if isinstance(part, Call)):
        hint = "Compare the column with a value of its own type, or convert it with AT TIME ZONE."
        raise refused("an expression that depends on the time zone", hint)
    for part in walk(condition):
        if isinstance(part, Clock):
            raise refused("a function of a column and the current time")
        if isinstance(part, Column) and (part.known_type.element or part.known_type).is_composite:
            raise refused("a column of a composite type")
        if isinstance(part, Call) and (part.volatility != "immutable" or part.name.startswith("enum_")):
            raise refused(f"the function {part.name}", "A function of a column must be immutable.")
        if isinstance(part, Call) and _reads_label(part):
            raise refused("the text of an enum value", "Compare the column with a label.")


def _reads_zone(call: Call) -> bool:
    """`depends_on_zone` suspects every call with a timestamptz, also those that only compare or carry such values."""
    types = {kind.name for part in (call, *call.args) if part.type for kind in part.type.scalar_types}
    if call.name == "row" or types <= {TIMESTAMPTZ.name, "boolean"}:
        return False
    return depends_on_zone(replace(call, args=tuple(null(arg.type) for arg in call.args)))


def _reads_label(call: Call) -> bool:
    has_enum = any(kind.is_enum for arg in call.args if arg.type for kind in arg.type.scalar_types)
    return has_enum and any(kind.is_text or kind.is_json for kind in call.known_type.scalar_types)


def _has_one_spelling(kind: SqlType) -> bool:
    """Whether no function can tell equal values apart, unlike 1.0 and 1.00. A key then decides for all its rows."""
    return kind.is_integer or kind.is_text or kind.is_temporal or kind.name in ("uuid", "boolean", "bytea")


def _compiled(condition: Expr, dictionary: Dictionary, style: DateStyle) -> Callable[[Row], bool]:
    def generate() -> Callable[[Row], object]:
        module, compiler = expression_compiler(Definitions(dictionary, {}), {ROW_REL: "row"})
        return compile_function(module, ["row"], compiler.true(condition))

    test = style.run(deeply, generate)

    def matches(row: Row) -> bool:
        return bool(test(row) if current.get() is style else style.run(test, row))

    return with_known_errors("the row filter", matches)
