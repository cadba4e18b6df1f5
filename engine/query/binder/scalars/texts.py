"""Binds the string operations that no signature describes: pattern matching, COLLATE and substrings."""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.ir.expressions import Call, Expr, Not
from exdbsql.engine.query.library.array_values import quantified_array
from exdbsql.engine.query.library.similar_patterns import like_escape, similar_to, similar_to_escape
from exdbsql.engine.query.runtime import text as runtime
from exdbsql.engine.query.runtime.regular_expressions import regexp_ilike, regexp_like
from exdbsql.engine.query.semantics import extension_operators, operators
from exdbsql.engine.query.semantics.collation_derivation import stored_collation, with_collation
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS
from exdbsql.schema.types.sql_types import BOOLEAN, BYTEA, TEXT, array_of
from exdbsql.schema.versioning.overrides import overridable

_MATCHERS: Final[dict[str, Callable[..., Any]]] = {
    "like": runtime.like,
    "ilike": runtime.ilike,
    "regexp_like": regexp_like,
    "regexp_ilike": regexp_ilike,
    "similar_to": similar_to,
}
_OPERATORS: Final = {"~~": "like", "~~*": "ilike", "~": "regexp_like", "~*": "regexp_ilike", "similar to": "similar_to"}
_SYMBOLS: Final = {name: op for op, name in _OPERATORS.items()} | {"similar_to": "~"}
MATCH_OPERATORS: Final = {negation + op: name for op, name in _OPERATORS.items() for negation in ("", "!")}


@overridable
def text_argument(context: StatementContext, node: syntax.Node, arg: Expr, what: str, *, padded: bool = False) -> Expr:
    """An argument that must be a text. With `padded`, a char(n) keeps its trailing spaces."""
    arg = extension_operators.as_text(arg)
    if arg.type is not None and arg.type.is_oid_alias:
        arg = operators.coerced(context, node, arg, TEXT)
    if arg.type is not None and not arg.type.is_text:
        message = f"argument of {what.upper()} must be type text, not {arg.type}"
        raise context.error(node, message, sqlstate.UNDEFINED_FUNCTION, "cast it: CAST(... AS text)")
    if padded and arg.type is not None:
        return arg
    return operators.implicit(context, node, arg, TEXT, f"argument of {what.upper()}")


def like(binder: ExpressionBinder, node: syntax.Like) -> Expr:
    """LIKE, ILIKE and SIMILAR TO."""
    args = [binder.bind(part) for part in (node.operand, node.pattern, node.escape) if part is not None]
    return _match(binder.context, node, "similar_to" if node.kind == "similar" else node.kind, args, node.negated)


def _registered_match(context: StatementContext, node: syntax.Node, name: str, operands: list[Expr]) -> Expr | None:
    """The match by an extension's operator. The pattern is first restated without its escape character."""
    op, (subject, pattern, *escape) = _SYMBOLS[name], operands
    restate = similar_to_escape if name == "similar_to" else like_escape if escape else None
    found = extension_operators.overload(op, (subject.type, TEXT if restate else pattern.type))
    if found is not None and restate is not None:
        args = tuple(text_argument(context, node, arg, name) for arg in (pattern, *escape))
        pattern = operators.restated_pattern(restate, args)
    return None if found is None else operators.call_of(context, node, found, (subject, pattern))


def match_operator(context: StatementContext, node: syntax.Operator, left: Expr, right: Expr) -> Expr:
    """One of `MATCH_OPERATORS`."""
    return _match(context, node, MATCH_OPERATORS[node.op], [left, right], node.op.startswith("!"))


def _match(context: StatementContext, node: syntax.Node, name: str, operands: list[Expr], negated: bool) -> Expr:
    if registered := _registered_match(context, node, name, operands):
        return Not(BOOLEAN, registered.nullable, registered) if negated else registered
    if name == "like" and any(arg.type == BYTEA for arg in operands):
        operands = [
            _as_characters(operators.implicit(context, node, arg, BYTEA, "argument of LIKE")) for arg in operands
        ]
    args = tuple(
        text_argument(context, node, arg, name if i < 2 else "ESCAPE", padded=i == 0) for i, arg in enumerate(operands)
    )
    template = f"{name}({{0}}, {{1}}, check_escape({{2}}))" if len(args) == 3 else f"{name}({{0}}, {{1}})"
    names = (("similar_to", similar_to),) if name == "similar_to" else ()
    found = Call(BOOLEAN, any(a.nullable for a in args), name.upper(), template, args, names=names)
    return Not(BOOLEAN, found.nullable, found) if negated else found


def _as_characters(data: Expr) -> Expr:
    """A text with one character for each byte."""
    return Call(TEXT, data.nullable, "convert_from", "{0}.decode('latin-1')", (data,))


def match_quantified(context: StatementContext, node: syntax.Quantified, left: Expr, patterns: Expr) -> Expr:
    """One of `MATCH_OPERATORS` with ANY or ALL of an array."""
    name, negated = MATCH_OPERATORS[node.op], node.op.startswith("!")
    every = node.is_all != negated  # x NOT LIKE ALL (...) is NOT (x LIKE ANY (...))
    left = text_argument(context, node, left, name, padded=True)
    patterns = operators.implicit(context, node.right, patterns, array_of(TEXT), f"argument of {name.upper()}")
    names = (("quantified_array", quantified_array), (f"match_{name}", _MATCHERS[name]))
    template = f"quantified_array({{0}}, {{1}}, match_{name}, {every})"
    label = f"{name} {'ALL' if every else 'ANY'}"
    matches = Call(BOOLEAN, True, label, template, (left, patterns), strict=False, names=names)
    return Not(BOOLEAN, True, matches) if negated else matches


def collate(binder: ExpressionBinder, node: syntax.Collate) -> Expr:
    """``operand COLLATE name``."""
    context = binder.context
    try:
        name = stored_collation(context.names, node.parts)
    except DatabaseError as error:
        context.located(error, node)
    operand = binder.bind(node.operand)
    if extension_operators.as_text(operand) is not operand:  # Its type has its own order, by code points.
        if name not in CODE_POINT_COLLATIONS:
            raise context.unsupported(node, f'the collation "{name}" for the type {operand.type}')
        return operand
    return with_collation(context, text_argument(context, node, operand, "COLLATE", padded=True), name)


def _substring(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """After a text, arguments that all lack a type select the forms that take a pattern."""
    args = [binder.bind(part) for part in node.args]
    is_untyped = all(arg.type is None for arg in args[1:]) and not all(
        isinstance(part, syntax.Null) for part in node.args[1:]
    )
    if is_untyped and (args[0].type is None or args[0].type.name not in ("bytea", "bit", "bit varying")):
        args[1:] = [operators.resolved(binder.context, node, arg, TEXT) for arg in args[1:]]
    return binder.call(node, "substring", args)


def _position(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    return binder.call(node, "strpos", [extension_operators.as_text(binder.bind(part)) for part in node.args])


FORMS: Final[dict[str, Callable[[Any, Any], Expr]]] = {
    "position": _position,
    "substring": _substring,
}
