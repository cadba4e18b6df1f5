"""Applies nondeterministic collations to the operations of a bound statement that test equality.

A comparison gets sort keys as its operands, so joins and indexes work as for other expressions. Grouping and duplicate
elimination get keys that remember their value, and a key in the result becomes that value again.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.functions.conversions import without_padding
from exdbsql.engine.query.ir import expressions as e
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.library.icu import collation_key, collation_like, collation_value, reversible_key
from exdbsql.engine.query.semantics.collation_derivation import Collations, Derivation, is_collatable
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.types.collations import extensions_of, is_nondeterministic
from exdbsql.schema.types.sql_types import TEXT

KeyFunction = Callable[[Any, str], Any]

_COMPARING: Final = ("==", "!=", "@>", "<@", "&&", "array_position", "array_positions")
_SEARCHING: Final = (
    *("like", "ilike", "similar_to", "regex", "iregex", "strpos", "replace", "split_part", "starts_with", "string_to_"),
    *("array_remove", "array_replace"),
)
"""The beginnings of the names of the functions that search in a text or an array."""


def key_call(function: KeyFunction, arg: e.Expr, rule: str | None) -> e.Expr:
    """A function of :mod:`exdbsql.engine.query.library.icu` for a text. Without a rule, the value stays."""
    if rule is None or not is_collatable(arg):
        return arg
    if isinstance(arg, e.ParamList):
        return replace(arg, item=key_call(function, arg.item or e.Accumulator(arg.type, arg.nullable), rule))
    name, kind = function.__name__, arg.type
    if function is collation_key and is_nondeterministic(rule) and arg.known_type.is_text:
        arg, kind = without_padding(arg) if arg.known_type.name == "character" and not _is_trimmed(arg) else arg, TEXT
    return e.python_call(function, kind, arg.nullable, name, arg, e.Const(TEXT, False, rule))


def _is_trimmed(arg: e.Expr) -> bool:
    return isinstance(arg, e.Call) and arg.name == "rtrim"


def keyed_plan(
    context: StatementContext | None, plan: p.Plan, wanted: Iterable[tuple[int, str | None]], function: KeyFunction
) -> p.Plan:
    """Select columns by position, through `key_call`."""
    assert context is not None
    rel, columns, pairs = context.new_rel(), p.output_columns(plan), list(wanted)
    values = [e.Column(column.type, column.nullable, rel, i, column.name) for i, column in enumerate(columns)]
    exprs = tuple(key_call(function, values[i], rule) for i, rule in pairs)
    source = p.Derived(rel, plan, "collated", len(columns))
    return p.Project(source, exprs, tuple(columns[i] for i, _ in pairs), len(pairs))


def _refused(what: str) -> NotSupportedError:
    hint = 'Add COLLATE "C" to the operand.'
    return NotSupportedError(f"nondeterministic collations are not supported for {what}", hint=hint)


class EqualityKeys:
    """Derives collations from an original node (`old`), and changes the rewritten one (`new`)."""

    def __init__(self, collations: Collations, context: StatementContext | None) -> None:
        self._collations, self._context = collations, context

    def _rule(self, *operands: e.Expr | Derivation) -> str | None:
        self._refuse_rows(one.type for one in operands if isinstance(one, e.Expr))
        return self._collations.key_rule(*operands)

    def _refuse_rows(self, types: Iterable[Any]) -> None:
        if any(kind and (kind.element or kind).is_record for kind in types) and self._collations.has_keyed_rows:
            raise _refused("the equality of row values")

    def _keys(self, old: Sequence[e.Expr], new: Sequence[e.Expr]) -> tuple[e.Expr, ...]:
        """The keys of operands that are compared with each other."""
        rule = self._rule(*old)
        return tuple(key_call(collation_key, one, rule) for one in new)

    def _each(self, old: Sequence[e.Expr], new: Sequence[e.Expr]) -> tuple[e.Expr, ...]:
        return tuple(key_call(reversible_key, one, self._rule(of)) for of, one in zip(old, new, strict=True))

    def apply(self, old: Any, new: Any) -> Any:
        """`new`, whose children are rewritten already."""
        match old:
            case e.Compare(op="==" | "!=") | e.IsDistinct():
                left, right = self._keys((old.left, old.right), (new.left, new.right))
                return replace(new, left=left, right=right)
            case e.InList():
                arg, *items = self._keys((old.arg, *old.items), (new.arg, *new.items))
                return replace(new, arg=arg, items=tuple(items))
            case e.InArray():
                arg, array = self._keys((old.arg, old.array), (new.arg, new.array))
                return replace(new, arg=arg, array=array)
            case e.InSubquery():
                args, plan = self._with_query(old.args, old.plan, new.args, new.plan)
                return replace(new, args=args, plan=plan)
            case e.Quantified(op="==" | "!="):
                args, plan = self._with_query([old.arg], old.plan, [new.arg], new.plan)
                return replace(new, arg=args[0], plan=plan)
            case e.Call(routine=None) if old.name.partition(" ")[0] in _COMPARING:
                return replace(new, args=self._keys(old.args, new.args))
            case e.Call(routine=None, name="LIKE" | "ILIKE") if "like" in extensions_of(rule := self._rule(*old.args)):
                name = e.Const(TEXT, False, rule)
                return e.python_call(collation_like, old.type, old.nullable, "collation_like", name, *new.args)
            case e.Call(routine=None) if old.name.lower().startswith(_SEARCHING) and self._rule(*old.args):
                raise _refused(old.name)
            case e.Column():
                source = self._collations.relations.get(old.rel)
                if isinstance(source, p.Aggregate | p.GroupingSets) and old.index < len(source.keys):
                    return key_call(collation_value, new, self._rule(source.keys[old.index]))
        return self._of_plan(old, new)

    def _of_plan(self, old: Any, new: Any) -> Any:
        match old:
            case p.Aggregate() | p.GroupingSets():
                return replace(new, keys=self._each(old.keys, new.keys))
            case p.WindowSpec():
                return replace(new, partition=self._each(old.partition, new.partition))
            case p.AggregateCall(name="mode") if self._rule(*old.args):
                raise _refused("mode")
            case p.AggregateCall(name="count", distinct=True):
                return replace(new, args=self._each(old.args, new.args))
            case p.Distinct() | p.LimitWithTies():
                return self._over_keys(old, new, "child")
            case p.SetOperation() if old.op != "UNION" or not old.every:
                return self._over_keys(old, new, "left", "right")
            case p.Recursive(distinct=True) if any(self._output_rules(old)):
                raise _refused("a recursive UNION")
        return new

    def _with_query(
        self, old: Sequence[e.Expr], old_plan: p.Plan, new: Sequence[e.Expr], plan: p.Plan
    ) -> tuple[tuple[e.Expr, ...], p.Plan]:
        rules = [self._rule(arg, self._collations.output(old_plan, at)) for at, arg in enumerate(old)]
        args = tuple(key_call(collation_key, arg, rule) for arg, rule in zip(new, rules, strict=True))
        return args, keyed_plan(self._context, plan, enumerate(rules), collation_key) if any(rules) else plan

    def _output_rules(self, plan: p.Plan) -> list[str | None]:
        columns = p.output_columns(plan)
        self._refuse_rows(column.type for column in columns)
        return [self._rule(self._collations.output(plan, at)) for at in range(len(columns))]

    def _over_keys(self, old: p.Plan, new: Any, *inputs: str) -> Any:
        """`new` with keys in its inputs, and with values in its output."""
        if not any(rules := self._output_rules(old)):
            return new
        keyed = {
            name: keyed_plan(self._context, getattr(new, name), enumerate(rules), reversible_key) for name in inputs
        }
        return keyed_plan(self._context, replace(new, **keyed), enumerate(rules), collation_value)
