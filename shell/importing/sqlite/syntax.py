"""Extracts from SQLite's CREATE statements the clauses that its pragmas do not report.

SQLite has accepted these statements, so their keywords suffice to find the clauses. sqlglot parses only the
expressions, because one clause that it does not know would otherwise cost the whole table.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby, pairwise
from typing import Final, NamedTuple

_TOKEN: Final = re.compile(
    r"""--[^\n]*|/\*.*?(?:\*/|\Z)|((?:'[^']*')+|(?:"[^"]*")+|(?:`[^`]*`)+|\[[^\]]*\]|(?:[\w$]|[^\0-\x7f])+|\S)""",
    re.DOTALL,
)
_AFFINITIES: Final = {"INTEGER": "INT", "TEXT": "CHAR|CLOB|TEXT", "BLOB": "BLOB|^$", "REAL": "REAL|FLOA|DOUB"}
_TABLE_CONSTRAINTS: Final = ("CONSTRAINT", "PRIMARY", "UNIQUE", "CHECK", "FOREIGN")


class Token(NamedTuple):
    """A word, a constant, a sign, or a pair of parentheses with its contents."""

    text: str
    start: int
    end: int


class ForeignKey(NamedTuple):
    """The name and the deferral of a foreign key."""

    name: str | None
    deferred: bool = False


@dataclass
class Clauses:
    """The clauses of a table. Column names are folded."""

    checks: list[tuple[str | None, str]] = field(default_factory=list)  # name and condition
    collations: dict[str, str] = field(default_factory=dict)
    generated: dict[str, str] = field(default_factory=dict)
    key_names: dict[tuple[str, ...], str] = field(default_factory=dict)  # by their columns
    foreign_keys: list[ForeignKey] = field(default_factory=list)
    conflict_actions: list[str] = field(default_factory=list)


def fold(name: str) -> str:
    """Returns the form in which SQLite compares names."""
    return name.encode().lower().decode()


def quoted(name: str) -> str:
    """Returns a name for SQLite. In double quotes, an unknown name would be a string."""
    return "`" + name.replace("`", "``") + "`"


def unquoted(text: str) -> str:
    """Returns the name that a token stands for."""
    if text[0] in "'\"`":
        return text[1:-1].replace(text[0] * 2, text[0])
    return text[1:-1] if text[0] == "[" else text


def tokens(sql: str) -> Iterator[Token]:
    """Yields the outermost tokens, without comments."""
    depth = start = 0
    for match in _TOKEN.finditer(sql):
        if not depth:
            start = match.start()
        depth += (match[1] == "(") - (match[1] == ")")
        if match[1] and not depth:
            yield Token(sql[start : match.end()], start, match.end())


def elements(sql: str) -> list[str]:
    """Returns the elements of the first list in parentheses."""
    inner = next(token.text[1:-1] for token in tokens(sql) if token.text[0] == "(")
    groups = (list(group) for comma, group in groupby(tokens(inner), lambda token: token.text == ",") if not comma)
    return [inner[group[0].start : group[-1].end] for group in groups]


def split_at(sql: str, *keywords: str) -> tuple[str, str]:
    """Returns the text before and after the first of the keywords outside parentheses."""
    found = next((token for token in tokens(sql) if token.text.upper() in keywords), None)
    return (sql[: found.start], sql[found.end :]) if found else (sql, "")


def affinity(declaration: str) -> str:
    """Returns the storage class to which SQLite converts the values of a declared type."""
    return next((name for name, pattern in _AFFINITIES.items() if re.search(pattern, declaration.upper())), "NUMERIC")


def normalized(sql: str) -> str:
    """Respells what sqlglot would read differently than SQLite."""
    return _with_cast_affinities(_with_decimal_integers(sql))


def _with_cast_affinities(sql: str) -> str:
    """Replaces the type of each CAST by its affinity. To SQLite, STRING is a numeric type."""
    for before, token in reversed(list(pairwise([Token("", 0, 0), *tokens(sql)]))):
        if token.text[0] == "(":
            inner = _with_cast_affinities(token.text[1:-1])
            if before.text.upper() == "CAST":
                value, declaration = split_at(inner, "AS")
                inner = f"{value}AS {affinity(declaration)}"
            sql = f"{sql[: token.start]}({inner}){sql[token.end :]}"
    return sql


def _with_decimal_integers(sql: str) -> str:
    """Replaces constants such as 0x1F, which older versions of sqlglot read as blobs."""

    def decimal(match: re.Match[str]) -> str:
        if not re.fullmatch("0x[0-9a-f]{1,16}", match[0], re.IGNORECASE):
            return match[0]
        return f" {int.from_bytes(int(match[0], 16).to_bytes(8), signed=True)}"

    return _TOKEN.sub(decimal, sql)


def table_clauses(sql: str) -> Clauses:
    """Returns the clauses of a CREATE TABLE statement."""
    clauses = Clauses()
    for element in elements(sql):
        words = [token.text for token in tokens(element)]
        column = "" if words[0].upper() in _TABLE_CONSTRAINTS else fold(unquoted(words.pop(0)))
        _add_clauses(clauses, column, words)
    return clauses


def _add_clauses(clauses: Clauses, column: str, words: Sequence[str]) -> None:
    keywords = [word.upper() for word in words]
    for at in range(len(words)):
        name = unquoted(words[at - 1]) if keywords[: at + 1][-3:-2] == ["CONSTRAINT"] else None
        match keywords[at:]:
            case ["CHECK", *_]:
                clauses.checks.append((name, words[at + 1]))
            case ["COLLATE", collation, *_]:
                clauses.collations[column] = unquoted(collation)
            case ["AS", *_]:
                clauses.generated[column] = words[at + 1]
            case ["PRIMARY" | "UNIQUE", *_] if name:
                clauses.key_names[(column,) if column else _key_columns(" ".join(words[at:]))] = name
            case [keyword, *_] if keyword == ("REFERENCES" if column else "FOREIGN"):
                clauses.foreign_keys.append(ForeignKey(name))
            case [before, "DEFERRABLE", "INITIALLY", "DEFERRED", *_] if before != "NOT" and clauses.foreign_keys:
                clauses.foreign_keys[-1] = clauses.foreign_keys[-1]._replace(deferred=True)
            case ["ON", "CONFLICT", action, *_] if action != "ABORT":
                clauses.conflict_actions.append(action)


def _key_columns(sql: str) -> tuple[str, ...]:
    return tuple(fold(unquoted(next(tokens(element)).text)) for element in elements(sql))
