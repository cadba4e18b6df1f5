"""Finds and replaces the numbered placeholders of a statement's text."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from exdbsql.schema.lexer.statements import defines_routine
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan

_AFTER_SELECT_LIST: Final = ("from", "where", "group", "order", "limit", "union", "intersect", "except", "on")
_NESTING: Final = {"(": 1, "[": 1, ")": -1, "]": -1}
_PARAMETER, _SYMBOL = TokenKind.PARAMETER, TokenKind.SYMBOL


def with_casts(text: str, types: Sequence[str]) -> str:
    """The text with a cast around each placeholder that has a declared type."""
    return replace_placeholders(text, {n: f"(${n + 1}::{name})" for n, name in enumerate(types)})[0]


def placeholder_number(token: Token) -> int:
    """The number of ``$1`` and so on, or 0 for another token. The protocol counts parameters in 16 bits."""
    is_numbered = token.kind is TokenKind.PARAMETER and token.value[0] == "$" and len(token.value) <= len("$65535")
    return int(token.value[1:]) if is_numbered else 0


def replace_placeholders(text: str, replacements: Mapping[int, str]) -> tuple[str, list[tuple[int, int]]]:
    """Replace placeholders, numbered from 0. Also return where positions in the new text shift, and by how much."""
    parts, shifts = [], []
    done = growth = 0
    tokens = [] if defines_routine(text) else list(scan(text))
    unnamed = set(_single_token_columns(tokens))
    for token in tokens:
        if token.kind is _PARAMETER and (new := replacements.get(placeholder_number(token) - 1)):
            new += ' AS "?column?"' if token.start in unnamed else ""  # a cast would name the column
            parts += [text[done : token.start], new]
            done, growth = token.end, growth + len(new) - len(token.value)
            shifts.append((done + growth, len(token.value) - len(new)))
    return "".join(parts) + text[done:], shifts


def without_arguments(text: str, numbers: Collection[int]) -> str:
    """Blank the placeholders with these numbers, counted from 0, that are whole arguments. JDBC sends OUT parameters so."""
    tokens, characters = list(scan(text)), list(text)
    at = 1
    while at < len(tokens) - 1:
        before, token, after = tokens[at - 1 : at + 2]
        if placeholder_number(token) - 1 in numbers and before.is_symbol("(", ",") and after.is_symbol(")", ","):
            first, last = at - before.is_symbol(","), at + (before.is_symbol("(") and after.is_symbol(","))
            start, end = tokens[first].start, tokens[last].end
            characters[start:end] = " " * (end - start)
            del tokens[first : last + 1]
            at = first
        else:
            at += 1
    return "".join(characters)


def _single_token_columns(tokens: Sequence[Token]) -> Iterator[int]:
    """The offsets of the tokens that are a whole item of the outermost SELECT or RETURNING list."""
    depth, start = 0, None
    for at, token in enumerate(tokens):
        if token.kind is _SYMBOL and token.value in _NESTING:
            depth += _NESTING[token.value]
        if depth:
            continue
        if token.is_word("select", "returning"):
            start = at + 1
        elif start is not None and (token.is_symbol(",") or token.is_word(*_AFTER_SELECT_LIST)):
            if at == start + 1:
                yield tokens[start].start
            start = at + 1 if token.is_symbol(",") else None
    if start == len(tokens) - 1:
        yield tokens[-1].start
