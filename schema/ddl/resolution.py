"""Rewrites a session's DDL to use stored names, so that it means the same on every node and in recovery.

A statement on the schema public of the default database keeps its text.
"""

from collections.abc import Sequence

from exdbsql.schema.base.identifiers import MAX_NAME_BYTES, quote_name
from exdbsql.schema.base.statements import split_tokens
from exdbsql.schema.base.tokens import Token, TokenKind, tokenize
from exdbsql.schema.ddl.constraints import within
from exdbsql.schema.ddl.parser import read_ddl
from exdbsql.schema.ddl.resolving_reader import ResolvingReader
from exdbsql.schema.model.ddl_statements import DdlStatement
from exdbsql.schema.model.references import (
    implied_casts,
    references_in,
    replaced,
)
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.stored_calls import calls_in

__all__ = ["ResolvingReader", "resolved_ddl"]


def resolved_ddl(text: str, names: Names) -> tuple[str, DdlStatement | None]:
    """The text of one DDL statement with stored names, and the statement if it need not be parsed again.

    The errors are those of the parser.
    """
    statements = list(split_tokens(tokenize(text)))
    if len(statements) != 1:
        return text, None
    (tokens,) = statements
    if (short := _with_short_names(text, tokens)) != text:
        return resolved_ddl(short, names)
    if (explicit := _with_schema_owner(text, tokens, names.path.user)) != text:
        return resolved_ddl(explicit, names)
    reader = ResolvingReader(text, tokens, names)
    statement = read_ddl(reader)
    reader.expect_end()
    if casts := [start + at for start, end in reader.slices for at in implied_casts(text[start:end])]:
        return resolved_ddl(replaced(text, {(at, at): "::regclass" for at in casts}), names)
    for start, end in sorted(reader.slices):
        with within(reader, start):
            references, calls = references_in(text[start:end]), calls_in(text[start:end])
        for reference in references:
            reader.resolve(reference.shifted(start))
        for call in calls:
            reader.resolve_call(call, start)
    return replaced(text, reader.replacements), None if reader.replacements else statement


def _with_short_names(text: str, tokens: Sequence[Token]) -> str:
    """The text with its long names truncated, so that a log never depends on the truncation."""
    long = [
        token
        for token in tokens
        if token.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME)
        and len(token.value.encode("utf-8", "surrogatepass")) > MAX_NAME_BYTES - 4  # a character has at most 4 bytes
        and len(text[token.start : token.end].replace('"', "")) > len(token.value)
    ]
    return replaced(text, {(token.start, token.end): f" {quote_name(token.value)} " for token in long})


def _with_schema_owner(text: str, tokens: Sequence[Token], user: str) -> str:
    """CREATE SCHEMA with an explicit name and owner in the place of those that AUTHORIZATION implies."""
    if len(tokens) < 4 or not (tokens[1].is_word("schema") and tokens[-2].is_word("authorization")):
        return text
    owner = quote_name(user) if tokens[-1].is_word("current_user", "current_role") else text[tokens[-1].start :]
    is_unnamed = len(tokens) == (7 if tokens[3].is_word("not") else 4)
    name = f"{quote_name(tokenize(owner)[0].value)} " if is_unnamed else ""
    return f"{text[: tokens[-2].start]}{name}AUTHORIZATION {owner}"
