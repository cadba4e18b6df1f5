"""Finds the object that a statement creates, without parsing the rest, which the target may not support."""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import dropwhile, takewhile
from typing import Final, NamedTuple

from exdbsql.schema.lexer.identifiers import split_identifiers
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan
from exdbsql.shell.importing.losses import Verdict, of_statement
from exdbsql.shell.importing.steps import Definition, Name
from exdbsql.shell.importing.translation.names import qualified

RELATIONS: Final = ("table", "view", "materialized view", "sequence")
TYPES: Final = ("type", "domain")
_ROUTINES: Final = ("function", "procedure", "aggregate")
_MODIFIERS: Final = ("or", "replace", "unlogged", "recursive", "materialized", "replicated", "distributed", "local")
_ATTACHING: Final = re.compile(
    r"\b(?:create|alter) (?:or replace |unique |constraint )*(?:index|trigger|policy) [^;]*?\bon "
)


class SchemaObject(NamedTuple):
    """An object that is not part of a table."""

    kind: str
    name: Name
    arguments: str = ""

    def __str__(self) -> str:
        return f"{self.kind} {qualified(self.name)}{self.arguments}"


def created_object(definition: Definition) -> SchemaObject | None:
    """Returns the relation, type, collation or routine that the statement creates."""
    tokens = list(scan(definition.sql))
    if not tokens or not tokens[0].is_word("create"):
        return None
    at = 1 + len(list(takewhile(lambda token: token.is_word(*_MODIFIERS), tokens[1:])))
    if at + 1 >= len(tokens) or not tokens[at].is_word(*RELATIONS, *TYPES, *_ROUTINES, "collation"):
        return None
    if tokens[at].is_word("collation") and tokens[at + 1].is_word("if"):  # Tables of other imports can share it.
        return None
    kind = "materialized view" if tokens[at - 1].is_word("materialized") else tokens[at].value
    name, rest = read_name(tokens[at + 1 :], definition.schema)
    return SchemaObject(kind, name, " ".join(_signature(definition.sql, rest)) if kind in _ROUTINES else "")


def refreshed_view(definition: Definition) -> Name | None:
    """Returns the materialized view that the statement refreshes."""
    is_refresh = first_keywords(definition.sql, 1) == ("REFRESH",)
    return read_name(list(scan(definition.sql))[3:], definition.schema)[0] if is_refresh else None


def written_tables(sql: str) -> Iterator[Name]:
    """Yields the names that follow INTO, UPDATE, DELETE FROM, TRUNCATE and ALTER, and the `attached_tables`.

    It also reads the body of DO, and the first argument of setval. Not all names are tables.
    """
    tokens = tokens_with_body(sql)
    yield from attached_tables(tokens)
    for at, token in enumerate(tokens[:-1]):
        is_alter = token.is_word("alter") and tokens[at + 1].is_word("table", "view", "sequence", "type", "index")
        if is_alter or token.is_word("into", "update", "delete", "truncate"):
            name, rest = read_name(tokens[at + 1 + (is_alter or tokens[at + 1].is_word("from", "table")) :], None)
            yield name
            while token.is_word("truncate") and rest[1:] and rest[0].is_symbol(",", "*"):
                name, rest = read_name(rest[1 + rest[1].is_symbol(",") :], None)
                yield name
        elif token.is_word("setval") and tokens[at + 1].is_symbol("("):
            yield from _named_by_string(tokens[at + 2 :])


def _named_by_string(arguments: Iterable[Token]) -> Iterator[Name]:
    """Yields each string before the first comma as a relation. In pg_get_serial_sequence, it is the sequence's table.

    Strings that `||` joins are one name. A name is unknown if `||` has other operands.
    """
    first = list(takewhile(lambda token: not token.is_symbol(","), arguments))
    strings = [token.value for token in first if token.kind is TokenKind.STRING]
    if joins := sum(token.is_symbol("||") for token in first):
        strings = ["".join(strings)] if joins == len(strings) - 1 else []
    for *schemas, name in map(split_identifiers, strings):
        yield Name(schemas[-1] if schemas else None, name)


def attached_tables(tokens: Sequence[Token]) -> list[Name]:
    """Returns the tables whose indexes, triggers or policies the tokens define."""
    words = words_of(tokens)
    return [read_name(tokens[words.count(" ", 0, found.end()) :], None)[0] for found in _ATTACHING.finditer(words)]


def restricted_roles(sql: str) -> set[str]:
    """Returns the roles to which the statement applies a restrictive policy."""
    if first_keywords(sql, 2) != ("CREATE", "POLICY"):
        return set()
    head = list(takewhile(lambda token: not token.is_symbol("("), scan(sql)))
    roles = dropwhile(lambda token: not token.is_word("to"), head) if " as restrictive " in words_of(head) else ()
    return {token.value for token in roles}


def tokens_with_body(sql: str) -> list[Token]:
    """Returns the tokens of a statement. The body of DO gives its own tokens."""
    tokens = list(scan(sql))
    return [each for token in tokens for each in scan(token.value)] if tokens and tokens[0].is_word("do") else tokens


def words_of(tokens: Iterable[Token]) -> str:
    """Returns a statement in lower case, with an underscore for each constant and quoted name."""
    return " ".join(token.value if token.kind in (TokenKind.WORD, TokenKind.SYMBOL) else "_" for token in tokens)


def verdict_on(sql: str) -> Verdict:
    """Returns what is lost if a statement does not run."""
    return of_statement(words_of(scan(sql)))


def read_name(tokens: Sequence[Token], schema: str | None) -> tuple[Name, Sequence[Token]]:
    """Returns the first name after IF [NOT] EXISTS and ONLY, and the tokens that follow it."""
    for prefix in (("if", "not", "exists"), ("if", "exists"), ("only",)):
        if all(map(Token.is_word, tokens, prefix)):
            tokens = tokens[len(prefix) :]
    while len(tokens) > 2 and tokens[1].is_symbol("."):
        schema, tokens = tokens[0].value, tokens[2:]
    return Name(schema, tokens[0].value if tokens else ""), tokens[1:]


def _signature(sql: str, tokens: Sequence[Token]) -> Iterator[str]:
    """Yields the parameter list without its defaults, as DROP takes it."""
    depth, in_default = 0, False
    for token in tokens:
        depth += token.is_symbol("(", "[") - token.is_symbol(")", "]")
        if depth == 0 or (depth == 1 and token.is_symbol(",")):
            in_default = False
        elif token.is_word("default") or token.is_symbol("="):
            in_default = True
        if not in_default:
            yield sql[token.start : token.end]
        if depth == 0:
            return
