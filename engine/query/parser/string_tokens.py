"""String constants among sqlglot's tokens: escapes, continuation on the next line, and ``N'...'``."""

import re
from typing import Final

from sqlglot.tokenizer_core import Token, TokenType

from exdbsql.engine.query.parser.escapes import decode_escapes, decode_unicode_escapes
from exdbsql.schema.base.coercion_rules import uses_old_rules
from exdbsql.schema.base.tokens import STRING_CONTINUATION

_CONTINUATION: Final = re.compile(STRING_CONTINUATION)
_QUOTED: Final = frozenset(
    {TokenType.STRING, TokenType.NATIONAL_STRING, TokenType.BYTE_STRING, TokenType.UNICODE_STRING}
)


def with_plain_strings(tokens: list[Token], text: str) -> list[Token]:
    """The tokens with one plain string for each constant. ``N'...'`` becomes a cast to ``bpchar``."""
    out: list[Token] = []
    end = 0
    for i, first in enumerate(tokens):
        if i < end:
            continue
        kind = first.token_type
        if kind not in _QUOTED:
            out.append(first)
            continue
        end = i + 1
        while end < len(tokens) and _continues(tokens[end - 1], tokens[end], text):
            end += 1
        value = "".join(_escaped(t, text) if kind == TokenType.BYTE_STRING else t.text for t in tokens[i:end])
        if kind == TokenType.UNICODE_STRING:
            escape = "\\"
            clause = tokens[end : end + 2]
            if [t.token_type for t in clause] == [TokenType.VAR, TokenType.STRING] and clause[
                0
            ].text.lower() == "uescape":
                escape, end = clause[1].text, end + 2
            value = decode_unicode_escapes(value, escape, first.start, text)
        start = first.start + (kind == TokenType.NATIONAL_STRING)  # where `lexical` finds the literal
        parts = [(TokenType.STRING, value)]
        if kind == TokenType.NATIONAL_STRING:
            cast = [(TokenType.DCOLON, "::"), (TokenType.BPCHAR, "bpchar")]
            parts = [(TokenType.L_PAREN, "("), *parts, *cast, (TokenType.R_PAREN, ")")]
        out += [Token(*part, first.line, first.col, start, tokens[end - 1].end) for part in parts]
    return out


def _continues(before: Token, token: Token, text: str) -> bool:
    is_string = token.token_type == TokenType.STRING
    return is_string and not uses_old_rules() and bool(_CONTINUATION.fullmatch(text, before.end + 1, token.start))


def _escaped(token: Token, text: str) -> str:
    return decode_escapes("E" + text[token.start : token.end + 1].lstrip("Ee"), token.start, text)
