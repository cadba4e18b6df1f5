"""``!~`` and ``!~*`` before ANY or ALL.

sqlglot gives ``a !~ ALL (b)`` the same tree as ``NOT a ~ ALL (b)``, although it means ``NOT a ~ ANY (b)``.
The quantifier is therefore exchanged in the tokens, where the two still differ.
"""

from typing import Final

from sqlglot.tokenizer_core import Token, TokenType

from exdbsql.schema.base.coercion_rules import uses_old_rules

_OPERATORS: Final = ("~", "~*", "SIMILAR TO")
_OPPOSITE: Final = {TokenType.ALL: TokenType.ANY, TokenType.ANY: TokenType.ALL, TokenType.SOME: TokenType.ALL}


def with_negated_quantifiers(tokens: list[Token]) -> list[Token]:
    """The tokens, with the opposite quantifier after each negated regular expression operator."""
    if uses_old_rules():
        return tokens
    out = list(tokens)
    for i, token in enumerate(tokens[2:], 2):
        kind = _OPPOSITE.get(token.token_type)
        if kind is not None and tokens[i - 2].token_type == TokenType.NOT and tokens[i - 1].text.upper() in _OPERATORS:
            out[i] = Token(kind, kind.name, token.line, token.col, token.start, token.end)
    return out
