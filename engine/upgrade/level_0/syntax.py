"""Reads queries, expressions and types with the grammar of level 0."""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.binder.scalars.texts import MATCH_OPERATORS
from exdbsql.engine.query.binder.system.catalog_functions import system_type_name
from exdbsql.engine.upgrade.level_1 import grammar
from exdbsql.engine.upgrade.level_1.old_spellings import closing
from exdbsql.engine.upgrade.replacements import LEVEL_0, AnyFunction
from exdbsql.schema.lexer import tokens as lexer
from exdbsql.schema.lexer.tokens import Token, TokenKind
from exdbsql.schema.syntax import nodes, operators, parse
from exdbsql.schema.syntax.reader import Reader
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types import type_names
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.utility_reader import UtilityReader

_COLLATIONS: Final = ("C", "POSIX", "ucs_basic", "default")
_WITH_SECONDS: Final = ("time", "timestamp", "timestamptz", "interval")


@LEVEL_0.replaces(lexer.continued_parts)
def _one_part(_: AnyFunction, text: str, raw: str, end: int) -> tuple[list[str], int]:
    return [raw[raw.index("'") + 1 : -1]], end


@LEVEL_0.replaces(operators.read_prefix_operand)
def _read_tight_operand(_: AnyFunction, reader: Reader) -> nodes.Expression:
    """``~`` and the root operators bind as tightly as a sign."""
    return operators.read_expression(reader, operators.SIGN)


@LEVEL_0.replaces(parse.read_whole)
def _read_whole(current: AnyFunction, reader: Reader, read: Callable[[Reader], nodes.Node]) -> nodes.Node:
    for at, key in enumerate(reader.keys):
        if key == "join" and reader.keys[at + 1] in ("unnest", "generate_series") and reader.keys[at + 2] == "(":
            LEVEL_0.refuse(f"JOIN {reader.keys[at + 1]}(...)")
    tree: nodes.Node = current(grammar.with_tokens(reader, _without_escapes(grammar.tokens_of(reader))), read)
    for node in walk(tree):
        if isinstance(node, (nodes.SetOperation, nodes.Values)):
            for sort_key in node.order:  # Their collation was ignored.
                sort_key.value = sort_key.value.operand if isinstance(sort_key.value, nodes.Collate) else sort_key.value
        if (feature := _unknown_form(node)) is not None:
            LEVEL_0.refuse(feature)
    return tree


def _without_escapes(tokens: list[Token]) -> list[Token]:
    """ESCAPE after ``LIKE ANY (...)`` was ignored."""
    ignored: set[int] = set()
    for at, token in enumerate(tokens[:-2]):
        if token.is_word("like", "ilike", "to") and tokens[at + 1].is_word("any", "all", "some"):
            end = closing(tokens, at + 2) + 1
            if end + 1 < len(tokens) and tokens[end].is_word("escape"):
                last = closing(tokens, end + 1)
                while last + 2 < len(tokens) and tokens[last + 1].is_symbol("::", "||"):
                    last = closing(tokens, last + 2)
                ignored.update(range(end, last + 1))
    return [token for at, token in enumerate(tokens) if at not in ignored]


def _unknown_form(node: nodes.Node) -> str | None:
    match node:
        case nodes.TableRef(only=True):
            return "FROM ONLY"
        case nodes.Select() if not node.targets:
            return "a SELECT without columns"
        case nodes.Prefix(op="@"):
            return "the operator @"
        case nodes.ValueKeyword(name="user" | "current_user" | "current_role" | "session_user"):
            return node.name
        case nodes.Quantified(right=nodes.Query()) if node.op in MATCH_OPERATORS:
            return "a pattern match with ANY or ALL of a subquery"
        case nodes.Collate() if node.name not in _COLLATIONS:
            return f'the collation "{node.name}"'
        case nodes.Cast():
            name = system_type_name(node.type)
            if name in ("jsonpath", "regrole", "regclass[]", "regtype[]", "regnamespace[]", "regrole[]"):
                return f"a cast to {name}"
    return None


@LEVEL_0.replaces(type_names.read_plain_type)
def _read_plain_type(current: AnyFunction, reader: UtilityReader, token: Token) -> Any:
    opening, precision = reader.token(), reader.token(1)
    found: SqlType = current(reader, token)
    if token.value in ("inet", "cidr") and found.name == token.value:
        LEVEL_0.refuse(f"the type {found.name}")
    has_precision = token.value in _WITH_SECONDS and opening is not None and opening.is_symbol("(")
    if has_precision and precision is not None and precision.kind is TokenKind.NUMBER and int(precision.value) > 6:
        LEVEL_0.refuse("a precision above 6 for seconds")
    return found
