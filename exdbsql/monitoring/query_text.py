"""Prepares statement texts for views and logs."""

from hashlib import blake2b
from typing import Final

from exdbsql.schema.credentials.passwords import redact
from exdbsql.schema.lexer.statements import first_word
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan

HIDDEN: Final = "<insufficient privilege>"
MAX_LENGTH: Final = 8192
"""Characters after this position are neither shown nor compared."""

_CONSTANTS: Final = (TokenKind.STRING, TokenKind.NUMBER, TokenKind.UNFINISHED)
_BEFORE_OPERAND: Final = ("select", "where", "and", "or", "between", "when", "then", "else")
_AFTER_BY: Final = ("limit", "offset", "fetch", "having", "select", "rows", "range", "groups")
_EXAMINED: Final = frozenset((*_AFTER_BY, "by", "true", "false", *"()[]"))
"""The words and symbols that `normalize` does more with than to copy them."""
_QUOTED_NAME: Final = TokenKind.QUOTED_NAME
_WORDS_AND_SYMBOLS: Final = (TokenKind.SYMBOL, TokenKind.WORD)


class ParameterValues(str):
    """A generated statement whose constants are the values of another statement's parameters."""

    __slots__ = ()


def without_secrets(sql: object, length: int = MAX_LENGTH) -> str:
    """The start of a statement as a valid text value, without the passwords of roles and the arguments of EXECUTE."""
    text = _valid_text(str(sql)[:length])
    word = first_word(text)
    if isinstance(sql, ParameterValues) or word == "EXECUTE" or (word == "EXPLAIN" and "execute" in text.lower()):
        return normalize(text)[1][:length]
    return redact(text)


def for_log(sql: str) -> str:
    """The text to log. It has no constants if it mentions a password, which may be an application's own."""
    return normalize(sql)[1] if "passw" in sql.lower() else without_secrets(sql)


def normalize(sql: str) -> tuple[int, str]:
    """Return the ID of a statement's shape, and its text with parameters in place of the constants.

    The ID ignores white space, comments, the case of unquoted words and the spelling of parameters.
    """
    text = _valid_text(sql[:MAX_LENGTH]).strip()
    tokens = list(scan(text))
    while tokens and tokens[-1].is_symbol(";"):
        text = text[: tokens.pop().start].rstrip()
    if "password" in text.lower() and any(token.is_word("password") for token in tokens):
        text, tokens = _without_password_clause(text, tokens)
    numbered = (one.value[1:10] for one in tokens if one.kind is TokenKind.PARAMETER and one.value[0] == "$")
    number = max(map(int, numbered), default=0) if "$" in text else 0
    parts: list[str] = []
    shape: list[str] = []
    end = depth = 0
    by_depth = None
    for at, token in enumerate(tokens):
        if token.kind is _QUOTED_NAME or (token.kind in _WORDS_AND_SYMBOLS and token.value not in _EXAMINED):
            shape.append(token.value)
            continue
        if token.kind in _CONSTANTS or (token.is_word("true", "false") and not tokens[at - 1].is_word("is", "not")):
            if by_depth == depth and token.kind is TokenKind.NUMBER and tokens[at - 1].value in ("by", ","):
                shape.append(token.value)  # a column's position
                continue
            start = token.start
            if _has_sign(tokens, at):
                start = tokens[at - 1].start
                shape.pop()
            number += 1
            parts += [text[end:start], f"${number}"]
            shape.append("?")
            end = token.end
            continue
        shape.append("?" if token.kind is TokenKind.PARAMETER else token.value)
        if token.kind is TokenKind.SYMBOL:
            depth += (token.value in "([") - (token.value in ")]")
            if by_depth is not None and depth < by_depth:
                by_depth = None
        elif token.is_word("by", *_AFTER_BY):
            by_depth = depth if token.value == "by" else None
    digest = blake2b("\0".join(shape).encode(), digest_size=8).digest()
    return int.from_bytes(digest, signed=True), "".join([*parts, text[end:]])


def _without_password_clause(text: str, tokens: list[Token]) -> tuple[str, list[Token]]:
    """In a role statement, replace everything after PASSWORD by one constant, because its quotes may be wrong."""
    if tokens[0].is_word("create", "alter") and tokens[1].is_word("role", "user", "group"):
        text = text[: next(token.end for token in tokens if token.is_word("password"))] + " ''"
        return text, list(scan(text))
    return text, tokens


def _has_sign(tokens: list[Token], at: int) -> bool:
    if at < 2 or tokens[at].kind is not TokenKind.NUMBER or not tokens[at - 1].is_symbol("-"):
        return False
    before = tokens[at - 2]
    return before.is_word(*_BEFORE_OPERAND) or (before.kind is TokenKind.SYMBOL and before.value not in ")]")


def _valid_text(text: str) -> str:
    return text.encode(errors="replace").decode().replace("\0", "?")
