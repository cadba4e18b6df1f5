"""Prints stored expressions as PostgreSQL does, with its parentheses and implicit casts.

An expression with a construct that is not handled here keeps its stored spelling, which has the same meaning.
"""

import re
from typing import Final, NamedTuple

from exdbsql.engine.query.binder.expressions import ExpressionBinder
from exdbsql.schema.base.identifiers import quote_name, quote_text
from exdbsql.schema.errors import DatabaseError, NotSupportedError
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import DOUBLE, INTEGER, NUMERIC, TEXT, VARCHAR, SqlType
from exdbsql.schema.types.type_names import parse_declared_type

_OR, _AND, _NOT, _OPERATOR, _SUM, _PRODUCT, _ATOM = range(7)
_OPERATORS: Final = {
    **dict.fromkeys(
        ("=", "<>", "<", "<=", ">", ">=", "||", "~~", "~~*", "~", "~*", "!~~", "!~~*", "!~", "!~*"), _OPERATOR
    ),
    **dict.fromkeys("+-", _SUM),
    **dict.fromkeys("*/%", _PRODUCT),
}
_PARENTHESIZED: Final = (
    *(syntax.Operator, syntax.Quantified, syntax.Logical, syntax.Not, syntax.IsNull, syntax.IsTruth, syntax.IsJson),
    *(syntax.IsDistinct, syntax.Like, syntax.Between, syntax.InList, syntax.Collate),
)
_TEXT_FUNCTIONS: Final = ("lower", "upper", "length", "char_length", "md5", "btrim", "replace", "reverse", "initcap")
_OTHER_FUNCTIONS: Final = ("abs", "round", "floor", "ceil", "cardinality", "array_length", "jsonb_typeof", "now")


class _Printed(NamedTuple):
    text: str
    precedence: int = _ATOM


def deparse(binder: ExpressionBinder, node: syntax.Expression, text: str, *, pretty: bool) -> str:
    """The expression `node`, parsed from `text`. Names of objects remain stored names."""
    try:
        binder.bind(node)  # pg_get_expr accepts any text.
        return _Printer(binder, pretty).print(node).text
    except DatabaseError:
        return text if pretty or not isinstance(node, _PARENTHESIZED) else f"({text})"


class _Printer:
    def __init__(self, binder: ExpressionBinder, pretty: bool) -> None:
        self._binder = binder
        self._pretty = pretty

    def print(self, node: syntax.Expression) -> _Printed:
        match node:
            case syntax.ColumnRef(parts=(*_, name)) if self._binder.scope.sees(name):
                table = self._binder.scope.sources[0].table
                is_domain = table is not None and table.id == 0
                return _Printed("VALUE" if is_domain else quote_name(name))
            case syntax.String():
                return _Printed(quote_text(node.value))
            case syntax.Number():
                return _Printed(node.text)
            case syntax.Boolean():
                return _Printed("true" if node.value else "false")
            case syntax.Prefix(op="-", operand=syntax.Number(text=digits)):
                return _Printed(f"'-{digits}'::{self._type(node)}")
            case syntax.Cast() if not self._has_special_type(node):
                return self._cast(node.operand, self._binder.type_of(node.type))
            case syntax.Logical():
                return self._logical(_AND if node.op == "and" else _OR, list(map(self.print, node.args)))
            case syntax.Not(operand=syntax.InList() as inner):
                return self._in_list(inner, not inner.negated)
            case syntax.Not():
                return self._compound(f"NOT {self._operand(self.print(node.operand), _NOT)}", _NOT)
            case syntax.IsNull():
                return self._compound(f"{self._operand(self.print(node.operand))} IS {'NOT ' * node.negated}NULL")
            case syntax.IsDistinct(negated=False):
                return self._binary(node.left, "IS DISTINCT FROM", node.right)
            case syntax.Between(negated=False, symmetric=False):
                bounds = (">=", node.low), ("<=", node.high)
                return self._logical(_AND, [self._binary(node.operand, op, bound) for op, bound in bounds])
            case syntax.InList():
                return self._in_list(node, node.negated)
            case syntax.Array() if node.elements:
                return _Printed(f"ARRAY[{', '.join(self.print(item).text for item in node.elements)}]")
            case syntax.Quantified(op="=" | "<>", right=syntax.Expression() as values):
                left, quantifier = self._operand(self.print(node.left)), "ALL" if node.is_all else "ANY"
                return self._compound(f"{left} {node.op} {quantifier} ({self.print(values).text})", _OR - 1)
            case syntax.Like(kind="like" | "ilike", escape=None):
                op = "!" * node.negated + ("~~" if node.kind == "like" else "~~*")
                return self._binary(node.operand, op, node.pattern)
            case syntax.Operator() if node.op in _OPERATORS:
                return self._binary(node.left, node.op, node.right, _OPERATORS[node.op])
            case syntax.Call(is_sql_form=False):
                return self._call(node)
        raise NotSupportedError("cannot print this expression")

    def _has_special_type(self, node: syntax.Cast) -> bool:
        """Whether the target is a domain, or the qualifier of an interval literal. A catalog type raises."""
        target = parse_declared_type(node.type.text, self._binder.context.dictionary.types)
        return isinstance(target, Domain) or (node.is_literal and target.name == "interval")

    def _type(self, node: syntax.Expression) -> SqlType | None:
        found = self._binder.bind(node).type
        return found and found.unconstrained

    def _compound(self, text: str, precedence: int = _OPERATOR) -> _Printed:
        return _Printed(text, precedence) if self._pretty else _Printed(f"({text})")

    @staticmethod
    def _operand(printed: _Printed, least: int = _ATOM) -> str:
        return printed.text if printed.precedence >= least else f"({printed.text})"

    def _logical(self, precedence: int, operands: list[_Printed]) -> _Printed:
        word = " AND " if precedence == _AND else " OR "
        return self._compound(word.join(self._operand(one, precedence) for one in operands), precedence)

    def _cast(self, node: syntax.Expression, target: SqlType) -> _Printed:
        if isinstance(node, syntax.String):
            value = node.value
            if target.name == "boolean":
                return _Printed(str(target.parse(value)).lower())
            if target in (INTEGER, NUMERIC) and re.fullmatch(r"\d+" if target == INTEGER else r"\d+\.\d+", value):
                return _Printed(value)
            return _Printed(f"{quote_text(value)}::{target}")
        inner = self.print(node)
        return _Printed(f"{self._operand(inner) if self._pretty else f'({inner.text})'}::{target}")

    def _beside(self, node: syntax.Expression, other: SqlType | None, *, is_comparison: bool = False) -> _Printed:
        """An operand with the implicit cast that the type of the other operand causes."""
        own, target = self._type(node), None
        if own in (None, VARCHAR) and other in (None, TEXT, VARCHAR):
            target = TEXT
        elif own is None and is_comparison:
            target = other
        elif own is not None and other is not None and own.is_numeric and not own.is_float:
            target = DOUBLE if other.is_float else NUMERIC if other == NUMERIC and own.is_integer else None
        return self.print(node) if target is None else self._cast(node, target)

    def _binary(
        self, left: syntax.Expression, op: str, right: syntax.Expression, precedence: int = _OPERATOR
    ) -> _Printed:
        first = self._beside(left, self._type(right), is_comparison=op[0] in "<=>")
        second = self._beside(right, self._type(left), is_comparison=op[0] in "<=>")
        least = (_ATOM, _ATOM) if precedence == _OPERATOR else (precedence, precedence + 1)
        return self._compound(f"{self._operand(first, least[0])} {op} {self._operand(second, least[1])}", precedence)

    def _in_list(self, node: syntax.InList, negated: bool) -> _Printed:
        own, items = self._type(node.operand), node.items
        if len(items) == 1:
            return self._binary(node.operand, "<>" if negated else "=", items[0])
        if (
            own is None
            or own.is_array
            or not items
            or not all(isinstance(item, (syntax.String, syntax.Number)) for item in items)
        ):
            raise NotSupportedError("cannot print this IN list")
        printed = (self._cast(one, own) if isinstance(one, syntax.String) else self._beside(one, own) for one in items)
        values = f"ARRAY[{', '.join(one.text for one in printed)}]"
        if own == VARCHAR:
            values = f"{values if self._pretty else f'({values})'}::text[]"
        text = f"{self._operand(self._beside(node.operand, own))} {'<> ALL' if negated else '= ANY'} ({values})"
        return self._compound(text, _OR - 1)

    def _call(self, node: syntax.Call) -> _Printed:
        name, arguments = node.name, node.args
        if name == "nextval" and isinstance(arguments[0], syntax.String):
            return _Printed(f"nextval({quote_text(arguments[0].value)}::regclass)")
        if name not in _TEXT_FUNCTIONS + _OTHER_FUNCTIONS:
            raise NotSupportedError("cannot print this expression")
        is_text = name in _TEXT_FUNCTIONS and self._type(arguments[0]) in (None, TEXT, VARCHAR)
        return _Printed(
            f"{name}({', '.join((self._beside(one, TEXT) if is_text else self.print(one)).text for one in arguments)})"
        )
