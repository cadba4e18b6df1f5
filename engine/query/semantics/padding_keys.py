"""Makes sorting, grouping and set operations ignore the trailing spaces of bpchar values.

All values of one char(n) have the same padding, so Python compares them correctly. Values of bpchar without a length can
differ in it. An operation therefore gets keys as its operands, and a key in its result becomes the padded value again.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.functions.conversions import without_padding
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Call, Column, Expr, python_call
from exdbsql.engine.query.ir.statements import map_children
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BPCHAR, SqlType
from exdbsql.schema.values.array import Array

REPLACE_ELEMENTS: Final = ("array_remove", "array_replace")
_CHOOSE_A_VALUE: Final = ("min", "max", "mode", "percentile_disc")
_WITH_COLUMNS: Final = (p.Values, p.SetOperation)


class _Key(str):
    """A text without its trailing spaces."""

    __slots__ = ("padded",)
    padded: str


class _ExtremeKey(_Key):
    """A key that beats an equal one. For bpchar alone, PostgreSQL's min and max keep the first of equal values."""

    __slots__ = ()
    __lt__, __gt__ = str.__le__, str.__ge__


def padding_key(value: Any, kind: type[_Key] = _Key) -> Any:
    """The key of a text, or an array with the keys of its elements."""
    if not isinstance(value, str):
        return None if value is None else map_array(value, padding_key)
    key = kind(value.rstrip(" "))
    key.padded = value
    return key


def extreme_key(value: Any) -> Any:
    """Like `padding_key`, for the argument of min or max."""
    return padding_key(value, _ExtremeKey)


def padded_value(key: Any) -> Any:
    """Invert `padding_key`, also for a collection of keys."""
    if isinstance(key, _Key):
        return key.padded
    if isinstance(key, Array):
        return map_array(key, padded_value)
    return None if key is None else list(map(padded_value, key))


def has_mixed_padding(nodes: Iterable[Any]) -> bool:
    """Whether one of the nodes has a value of bpchar without a length."""
    for node in nodes:
        if _is_mixed(node.type) if isinstance(node, Expr) else isinstance(node, _WITH_COLUMNS) and _mixed(node):
            return True
    return False


def with_padding_keys(context: StatementContext, body: Any, nodes: Collection[Any]) -> Any:
    """Rewrite a plan, a change or an expression. `nodes` are those of the whole statement."""
    return _Rewriter(context, nodes).apply(body)


def padded_definition(context: StatementContext, expr: Expr, *, is_key: bool) -> Expr:
    """Rewrite an expression over a row. The key of an index has no padding."""
    if not (context.mixes_padding or has_mixed_padding(one for one in p.walk(expr) if isinstance(one, Column))):
        return expr
    expr = with_padding_keys(context, expr, ())
    return unpadded_key(expr) if is_key else expr


def unpadded_key(expr: Expr) -> Expr:
    """The key of an index for an expression whose padding may vary."""
    return without_padding(expr) if _is_mixed(expr.type) else expr


def _is_mixed(kind: SqlType | None) -> bool:
    if kind is None or (kind := kind.element or kind).name != BPCHAR.name:
        return False
    return kind.length is None and not kind.trimmed


def _mixed(plan: p.Plan) -> list[int]:
    return [at for at, column in enumerate(p.output_columns(plan)) if _is_mixed(column.type)]


def _call(function: Callable[[Any], Any], arg: Expr) -> Expr:
    return python_call(function, arg.type, arg.nullable, function.__name__, arg)


def _key(arg: Expr) -> Expr:
    return _call(padding_key, arg) if _is_mixed(arg.type) else arg


def _chooses_a_key(call: p.AggregateCall | None) -> bool:
    if call is None or call.name not in _CHOOSE_A_VALUE or call.machine is not None:
        return False
    return _is_mixed(call.type) and _is_mixed(call.args[0].type)


def _aggregate(call: p.AggregateCall) -> p.AggregateCall:
    if not (_chooses_a_key(call) or (call.distinct and _is_mixed(call.args[0].type))):
        return call
    if _chooses_a_key(call) and call.name in ("min", "max"):
        return replace(call, args=(_call(extreme_key, call.args[0]),))
    keyed = replace(call, args=(_key(call.args[0]), *call.args[1:]))
    if _chooses_a_key(call) or call.name == "count":
        return keyed
    if not call.template or call.machine is not None:
        return call
    template = call.template.replace("{0}", "padded_value({0})")
    return replace(keyed, template=template, names=(*call.names, ("padded_value", padded_value)))


class _Rewriter:
    def __init__(self, context: StatementContext, nodes: Collection[Any]) -> None:
        self._context = context
        self._relations = {node.rel: node for node in nodes if isinstance(node, p.RELATIONS)}
        self._keyed_ctes = {node.cte: _mixed(node) for node in nodes if isinstance(node, p.Recursive) and node.distinct}
        """For each recursive UNION whose rows hold keys, their positions."""

    @recursive
    def apply(self, old: Any) -> Any:
        new = map_children(old, self.apply)
        match new:
            case Column() if self._holds_key(new):
                return _call(padded_value, new)
            case Call(routine=None) if new.name in ("greatest", "least", *REPLACE_ELEMENTS) and _is_mixed(new.type):
                return _call(padded_value, replace(new, args=tuple(_call(padding_key, arg) for arg in new.args)))
            case p.SortKey():
                return replace(new, expr=_key(new.expr))
            case p.WindowSpec():
                return replace(new, partition=tuple(map(_key, new.partition)))
            case p.AggregateCall():
                return _aggregate(new)
            case p.Aggregate() | p.GroupingSets():
                return replace(new, keys=tuple(map(_key, new.keys)))
            case p.Sort():
                return self._over_keys(new, {key.index for key in new.keys}.intersection(_mixed(new)), "child")
            case p.Distinct() | p.LimitWithTies():
                return self._over_keys(new, _mixed(new), "child")
            case p.SetOperation() if new.op != "UNION" or not new.every:
                return self._over_keys(new, _mixed(new), "left", "right")
            case p.Recursive() if new.distinct and (places := _mixed(new)):
                base, step = (self._project(part, places, padding_key) for part in (new.base, new.step))
                return replace(new, base=base, step=step)
        return new

    def _holds_key(self, column: Column) -> bool:
        match node := self._relations.get(column.rel):
            case p.Aggregate() | p.GroupingSets():
                source = (*node.keys, *node.calls, None)[column.index]
                return _is_mixed(source.type) if isinstance(source, Expr) else _chooses_a_key(source)
            case p.Window():
                return _chooses_a_key(node.calls[column.index].aggregate)
            case p.CteScan():
                return column.index in self._keyed_ctes.get(node.cte, ())
        return False

    def _over_keys(self, plan: Any, places: Collection[int], *inputs: str) -> Any:
        """`plan` with keys in these columns of its inputs, and with values in its output."""
        if not places:
            return plan
        keyed = replace(plan, **{name: self._project(getattr(plan, name), places, padding_key) for name in inputs})
        return self._project(keyed, places, padded_value)

    def _project(self, plan: p.Plan, places: Collection[int], function: Callable[[Any], Any]) -> p.Plan:
        rel, columns = self._context.new_rel(), p.output_columns(plan)
        row = [Column(column.type, column.nullable, rel, at, column.name) for at, column in enumerate(columns)]
        exprs = tuple(_call(function, value) if at in places else value for at, value in enumerate(row))
        return p.Project(p.Derived(rel, plan, "padded", len(columns)), exprs, columns, len(columns))
