"""Rewrites a session's DDL to use stored names, so that it means the same on every node and in recovery.

A statement on the schema public of the default database keeps its text. The names whose meaning depends on types
are left to the binder (:mod:`exdbsql.engine.query.bound.creation`).
"""

from collections.abc import Sequence
from itertools import islice

from exdbsql.schema.ddl.parser import read_ddl
from exdbsql.schema.ddl.resolving_reader import ResolvingReader
from exdbsql.schema.ddl.routine_constants import named_routine, signature_constant
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES, quote_name
from exdbsql.schema.lexer.statements import split_tokens
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import Token, TokenKind, closing_token, scan, tokenize
from exdbsql.schema.model.entries.search_constants import search_constants
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.text_search import SEARCH_PARTS
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.model.text.collate_clauses import collate_clauses
from exdbsql.schema.model.text.references import (
    array_constructors,
    implied_casts,
    references_in,
    replaced,
)
from exdbsql.schema.model.text.stored_calls import Call, calls_in, implied_label, trees
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types.collations import built_in_collation
from exdbsql.schema.types.type_names import user_array_element

__all__ = ["ResolvingReader", "is_contested", "resolved_ddl", "resolved_expression"]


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
    for span in sorted(reader.slices):  # The parser has not yet read the expressions beside a LIKE clause.
        reader.parsed(span, references_in)
    for rewrite in (_without_databases, _with_casts):
        if edits := {(start, end): new for start, end in reader.slices if (new := rewrite(text[start:end], names))}:
            return resolved_ddl(replaced(text, edits), names)
    for start, end in sorted(reader.slices):
        _resolve_slice(reader, start, end, names)
    return replaced(text, reader.replacements), None if reader.replacements else statement


def resolved_expression(text: str, names: Names) -> str:
    """Like `resolved_ddl`, for an expression."""
    text = _with_casts(text, names) or text
    _resolve_slice(reader := ResolvingReader(text, tokenize(text), names), 0, len(text), names)
    return replaced(text, reader.replacements)


def _resolve_slice(reader: ResolvingReader, start: int, end: int, names: Names) -> None:
    text = reader.text[start:end]
    for reference in references_in(text):
        if reference.suffix and (routine := named_routine(reference, names)):
            reader.replacements[start + reference.start, start + reference.end] = signature_constant(routine, names)
        else:
            reader.resolve(reference.shifted(start))
    for call in calls_in(text):
        if not is_contested(call, names):
            reader.resolve_call(call, start)
    for constant in search_constants(text):
        with reader.locating(start + constant.start):
            stored = names.entry(SEARCH_PARTS[constant.kind], constant.parts)
        reader.replacements[start + constant.start, start + constant.end] = constant.pointing_at(stored)
    for parts, first, last in collate_clauses(text):
        if (built_in := built_in_collation(parts)) is not None:  # Releases do not read a quoted "pg_catalog" here.
            reader.replacements[start + first, start + last] = f" {quote_name(built_in)} "
        else:
            reader.resolve_entry("collations", parts, start + first, start + last)


def is_contested(call: Call, names: Names) -> bool:
    """Whether several schemas of the path have a routine for a call."""
    if call.is_operator or call.parts != (bare_name(call.parts[0]),):
        return False
    found = {one.name for one in names.routines(call.parts) if one.takes(call.arguments)}
    is_built_in = "pg_catalog" in names.searched[1:] and names.dictionary.binder.is_built_in_function(*call.parts)
    return len(found) + is_built_in > 1


def _without_databases(text: str, names: Names) -> str | None:
    """The text without the database in the names of columns, functions and types, or None if it has none."""
    edits = {}
    for offset, tree in trees(text) if text.count(".") > 1 else ():
        for node in walk(tree):
            match node:
                case (
                    nodes.Call(database=str(name))
                    | nodes.ColumnRef(parts=(name, _, _, _))
                    | nodes.Star(parts=(name, _, _))
                    | nodes.TypeName(parts=(name, _, _))
                ):
                    names.require_database(name)
                    first, dot = islice(scan(text, offset + node.start), 2)
                    edits[first.start, dot.end] = " "
    return replaced(text, edits) if edits else None


def _with_casts(text: str, names: Names) -> str | None:
    """The text with explicit casts for ``pg_table_size('t')`` and ``mood('ok')``, and ``mood[]`` for ``_mood``.

    The result is None if it has no such form.
    """
    edits = {(at, at): "::regclass" for at in implied_casts(text)} | dict(array_constructors(text))
    for one in references_in(text):
        if one.kind == "type" and user_array_element(one.parts, names.types) is not None:
            element = ".".join(map(quote_name, (*one.parts[:-1], one.parts[-1][1:])))
            edits[one.start, one.end] = one.spelled(f"{element}[]")
    for call in calls_in(text) if names.dictionary.types else ():
        is_type = call.arguments == 1 and names.type(call.parts) in names.dictionary.types
        if is_type and not (names.routines(call.parts) or names.dictionary.binder.is_built_in_function(call.parts[-1])):
            closing = closing_token(scan(text, call.end))
            assert closing is not None
            edits[call.start, call.end] = "CAST"
            edits[closing.start, closing.end] = f" AS {text[call.start : call.end]})"
            if (at := implied_label(text, call)) is not None:
                edits[at, at] = f" AS {quote_name(call.parts[-1])}"
    return replaced(text, edits) if edits else None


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
