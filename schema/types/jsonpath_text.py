"""Writes a jsonpath in PostgreSQL's output format."""

from decimal import Decimal
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.threads.decimal_context import negated
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.jsonpath_syntax import Node, is_predicate, parse_path
from exdbsql.schema.values.json_text import write

_OR, _AND, _TEST, _SUM, _PRODUCT, _SIGN, _ATOM = range(7)
_PRECEDENCE: Final = {"or": _OR, "and": _AND, "compare": _TEST, "starts": _TEST, "sign": _SIGN}
_SYMBOLS: Final = {"or": "||", "and": "&&", "starts": "starts with", "root": "$", "current": "@", "last": "last"}


@text_cache(512)
def canonical_path(text: str) -> str:
    """The output for the path that `text` spells. Raises DataError if it is none."""
    try:
        path = parse_path(text)
        return "strict " * path.strict + _operand(path.root, _ATOM)
    except RecursionError:
        raise DataError("jsonpath is nested too deeply", sqlstate=sqlstate.STATEMENT_TOO_COMPLEX) from None


def _number(node: Node) -> int | Decimal | None:
    """The value of a numeric literal with any signs."""
    if node[0] == "sign" and (value := _number(node[2])) is not None:
        return negated(value) if node[1] == "-" else value
    return node[1] if node[0] == "value" and type(node[1]) in (int, Decimal) else None


def _precedence(node: Node) -> int:
    if node[0] == "arithmetic":
        return _SUM if node[1] in "+-" else _PRODUCT
    return _PRECEDENCE.get(node[0], _ATOM) if _number(node) is None else _ATOM


def _operand(node: Node, outer: int) -> str:
    own = _precedence(node)
    needs_parentheses = own <= outer and (own != _ATOM or node[0] == "like_regex")
    return f"({_text(node)})" if needs_parentheses else _text(node)


@recursive
def _text(node: Node) -> str:
    match node:
        case ("root" | "current" | "last" as kind,):
            return _SYMBOLS[kind]
        case ("value", value):
            return write(value)
        case ("variable", name):
            return f"${write(name)}"
        case ("sign", op, inner):
            return f"{op}{_operand(inner, _SIGN)}" if _number(node) is None else write(_number(node))
        case ("or" | "and" | "starts" as op, left, right) | ("compare" | "arithmetic", op, left, right):
            return f"{_operand(left, _precedence(node))} {_SYMBOLS.get(op, op)} {_operand(right, _precedence(node))}"
        case ("not", inner):
            return f"!({_text(inner)})"
        case ("unknown", inner):
            return f"({_text(inner)}) is unknown"
        case ("exists", inner):
            return f"exists ({_text(inner)})"
        case ("like_regex", inner, pattern, flags):
            flags = "".join(sorted(set(flags), key="ismxq".find))
            return f"{_operand(inner, _ATOM)} like_regex {write(pattern)}" + f" flag {write(flags)}" * bool(flags)
    base = node[1]
    is_bare = _precedence(base) == _ATOM and _number(base) is None and not is_predicate(base)
    return (_text(base) if is_bare else f"({_text(base)})") + _accessor(node)


def _accessor(node: Node) -> str:
    match node:
        case ("member", _, name):
            return f".{write(name)}"
        case ("subscripts", _, ranges):
            return f"[{','.join(' to '.join(_text(bound) for bound in bounds if bound) for bounds in ranges)}]"
        case ("filter", _, condition):
            return f"?({_text(condition)})"
        case ("everything", _, low, high):
            levels = " to ".join("last" if level < 0 else str(level) for level in dict.fromkeys((low, high)))
            return ".**" if (low, high) == (0, -1) else f".**{{{levels}}}"
        case ("method", _, name, args):
            return f".{name}({','.join(map(write, args))})"
    return ".*" if node[0] == "members" else "[*]"
