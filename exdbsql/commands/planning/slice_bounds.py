"""Decides whether ``a[:n]`` is a slice without a lower bound, or a subscript with a named placeholder.

It is a placeholder only if the statement's values have that name. Parentheses then state the decision, as in ``a[(:n)]``
and ``a[:(n)]``. The ambiguous text thus enters no cache and no stored definition.
"""

import re
from collections.abc import Mapping
from typing import Final

from exdbsql.common.result import Parameters
from exdbsql.schema.lexer.identifiers import NOT_A_NAME
from exdbsql.schema.lexer.tokens import Token, TokenKind, closing_token, scan
from exdbsql.schema.model.text.references import replaced

_CANDIDATE: Final = re.compile(r"\[\s*+(?::|/\*|--)")
_NAMES: Final = (TokenKind.WORD, TokenKind.QUOTED_NAME)


def with_explicit_bounds(sql: str, parameters: Parameters) -> str:
    """The text with parentheses in each subscript that begins with a colon and a name."""
    if not _CANDIDATE.search(sql):
        return sql
    tokens, edits = list(scan(sql)), {}
    for at in range(1, len(tokens) - 2):
        operand, opening, first, second = tokens[at - 1 : at + 3]
        if not (opening.is_symbol("[") and _ends_operand(operand, tokens[at - 2])):
            continue
        is_named = first.kind is TokenKind.PARAMETER and first.value[0] == ":"
        if is_named and isinstance(parameters, Mapping) and first.value[1:] in parameters:
            edits[first.start, first.end] = f"({first.value})"
        elif is_named or (first.is_symbol(":") and second.kind in _NAMES):
            closing = closing_token(tokens[i] for i in range(at, len(tokens)))
            if closing is not None:
                edits[first.start, first.start + 1] = ":("
                edits[closing.start, closing.start] = ")"
    return replaced(sql, edits)


def _ends_operand(token: Token, previous: Token) -> bool:
    """Whether a bracket after this token begins a subscript, and not an array."""
    if token.kind is TokenKind.WORD:
        return token.value not in NOT_A_NAME or token.value == "end" or previous.is_symbol(".")
    return token.kind is not TokenKind.SYMBOL or token.is_symbol(")", "]")
