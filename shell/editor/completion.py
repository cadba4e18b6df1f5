"""Context-sensitive completion.

It offers tables after FROM, JOIN, INTO, UPDATE and TABLE; columns after ``alias.``, even if FROM comes later; and
tables and node ids in exchanges and EVICT. Elsewhere it offers the columns of the statement's tables, functions and
keywords. It also works in the dollar-quoted body of a routine. Each command declares its argument kind.

The typed letters must occur in order, and prefix matches rank first. Names come from a cache
(:mod:`exdbsql.shell.execution.catalog`), so typing never runs a query.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise, takewhile

from prompt_toolkit.completion import CompleteEvent, Completer, Completion, PathCompleter
from prompt_toolkit.document import Document

from exdbsql.commands.configuration.setting_definitions import SETTINGS
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.connection.words import Word, inside_literal, open_body, unquoted, words
from exdbsql.shell.editor.vocabulary import KEYWORDS, function_names
from exdbsql.shell.execution.catalog import Catalog, CatalogKeeper, quoted_name
from exdbsql.shell.execution.sql_help import STATEMENTS
from exdbsql.shell.render.settings import BY_NAME, FORMATS, Settings

_BEFORE_TABLE = frozenset({"FROM", "JOIN", "INTO", "UPDATE", "TABLE"})
_BEFORE_ROUTINE = frozenset({"CALL", "FUNCTION", "PROCEDURE", "ROUTINE", "AGGREGATE"})
_EXCHANGE = {
    "SCATTER": ("ALL", "CONNECTED", "TO"),
    "GATHER": ("ALL", "CONNECTED", "FROM", "RELOAD"),
    "EVICT": ("RECEIVED", "BY", "CASCADE"),
    "QUARANTINE": ("ALL", "FROM"),
}
"""The statements on DISTRIBUTED tables, with their own keywords."""


class ShellCompleter(Completer):
    """Offers what fits at the cursor."""

    def __init__(self, commands: Sequence[Command], catalog: CatalogKeeper, settings: Settings) -> None:
        self._commands = commands
        self._catalog = catalog
        self._settings = settings
        self._paths = PathCompleter(expanduser=True)

    def get_completions(self, document: Document, complete_event: CompleteEvent) -> Iterator[Completion]:
        """Candidates, best first."""
        text = document.text_before_cursor
        if text.startswith(("\\", ".")):
            yield from self._in_command(text, document, complete_event)
            return
        text = open_body(text) or text
        if text.strip() and not inside_literal(text):
            # The tables of a SELECT list are named behind the cursor.
            yield from self._in_sql(text, one_statement(words(document.text_after_cursor)))

    def _in_command(self, text: str, document: Document, event: CompleteEvent) -> Iterator[Completion]:
        name, space, argument = text[1:].partition(" ")
        if not space:
            names = {c.name: c.summary for c in self._commands}
            if text[0] == ".":
                names |= {alias: c.summary for c in self._commands for alias in c.aliases}
            for found in matching(name, names):
                yield Completion(found, -len(name), display=text[0] + found, display_meta=names[found])
            return
        command = next((c for c in self._commands if name == c.name or name in c.aliases), None)
        if command is None:
            return
        if command.completes == "file":
            yield from self._paths.get_completions(Document(argument), event)
            return
        typed = argument if command.completes == "statement" else argument.rsplit(" ", 1)[-1]
        yield from _completions(typed, self._arguments(command, argument), command.completes)

    def _arguments(self, command: Command, argument: str) -> Iterable[str]:
        catalog = self._catalog.current
        match command.completes:
            case "node":
                return map(str, catalog.nodes)
            case "table" if command.name.upper() in _EXCHANGE and {"to", "from"} & {*argument.lower().split(" ")[:-1]}:
                return [*map(str, catalog.nodes), "all", "connected"]
            case "table":
                return catalog.tables
            case "relation":
                return [*catalog.tables, *catalog.indexes]
            case "index":
                return catalog.indexes
            case "routine":
                return map(quoted_name, (*catalog.functions, *catalog.procedures))
            case "format":
                return FORMATS
            case "switch":
                return ("on", "off", "auto") if command.name == "x" else ("on", "off")
            case "setting":
                name, space, _ = argument.partition(" ")
                return BY_NAME[name].choices if space and name in BY_NAME else BY_NAME
            case "statement":
                return STATEMENTS
            case "command":
                return [c.name for c in self._commands]
            case "variable":
                return self._settings.variables
        return ()

    def _in_sql(self, text: str, behind: Sequence[Word]) -> Iterator[Completion]:
        statement = one_statement(reversed(list(words(text))))[::-1]
        typed = ""
        if (
            statement
            and statement[-1].end == len(text)
            and statement[-1].kind in ("name", "quoted", "number", "variable")
        ):
            typed = statement.pop().text
        catalog = self._catalog.current
        if statement and statement[-1].text == "." and len(statement) > 1:
            tables = tables_named([*words(text), *behind, Word("other", ";", 0, 0)], catalog)
            table = tables.get(unquoted(statement[-2]), unquoted(statement[-2]))
            yield from _completions(typed, map(quoted_name, catalog.tables.get(table, ())), "column")
            return
        if not typed and not statement:
            return
        for kind, candidates in candidates_after(statement, catalog, typed, behind):
            yield from _completions(typed, candidates, kind)


def one_statement(tokens: Iterable[Word]) -> list[Word]:
    """The tokens before the first semicolon."""
    return list(takewhile(lambda word: word.text != ";", tokens))


def tables_named(tokens: Sequence[Word], catalog: Catalog) -> dict[str, str]:
    """Tables that a statement names, by name and by alias."""
    found: dict[str, str] = {}
    for i, word in enumerate(tokens[:-1]):
        name = unquoted(tokens[i + 1])
        if not (word.upper in _BEFORE_TABLE or word.text == ",") or name not in catalog.tables:
            continue
        found[name] = name
        after = [w for w in tokens[i + 2 : i + 4] if w.upper != "AS"]
        if after and after[0].kind in ("name", "quoted") and after[0].upper not in KEYWORDS:
            found[unquoted(after[0])] = name
    return found


def candidates_after(
    statement: Sequence[Word], catalog: Catalog, typed: str, behind: Sequence[Word]
) -> Iterator[tuple[str, Iterable[str]]]:
    """What may follow the words of `statement`, in groups, the likeliest first; `behind` are those after the cursor."""
    first = statement[0].upper if statement else ""
    before = statement[-1].upper if statement else ""
    table_names = [quoted_name(name) for name in catalog.tables]
    if first in _EXCHANGE:
        yield from _exchange_candidates(statement, catalog, typed)
        return
    if first == "ALTER" and before in ("NODE", "TO", "LEADER") and statement[1].upper == "CLUSTER":
        yield "node", map(str, catalog.nodes)
        if before == "NODE":
            return
    if first in ("SET", "RESET", "SHOW") and before in (first, "LOCAL", "SESSION"):
        yield "setting", SETTINGS
        yield "keyword", _cased(KEYWORDS, typed)
        return
    if before in _BEFORE_ROUTINE:
        yield "function", map(quoted_name, catalog.functions if before != "CALL" else ())
        yield "procedure", map(quoted_name, catalog.procedures if before in ("CALL", "PROCEDURE", "ROUTINE") else ())
        yield "keyword", _cased(("IF", "EXISTS") if first == "DROP" else (), typed)
        return
    if before in _BEFORE_TABLE:
        yield "table", table_names
        if before != "FROM":
            yield "keyword", _cased(("IF", "EXISTS", "SELECT"), typed)
        elif typed:
            yield "function", map(quoted_name, catalog.functions)
        return
    if statement:
        named = dict.fromkeys(tables_named([*statement, *behind], catalog).values())
        tables = named or dict.fromkeys(catalog.tables)
        columns = dict.fromkeys(column for table in tables for column in catalog.tables[table])
        yield "column", map(quoted_name, columns)
        yield "table", table_names
        yield "function", dict.fromkeys((*map(quoted_name, catalog.functions), *function_names()))
    yield "keyword", _cased(KEYWORDS, typed)


def _exchange_candidates(
    statement: Sequence[Word], catalog: Catalog, typed: str
) -> Iterator[tuple[str, Iterable[str]]]:
    if [word.upper for word in statement] == ["QUARANTINE"]:
        yield "keyword", _cased(("RETRY", "ACCEPT", "DISCARD"), typed)
        return
    clause, table, depth = "", "", 0
    for before, word in pairwise(statement):
        depth += (word.text == "(") - (word.text == ")")
        if not depth and clause in ("", ",", "WHERE") and word.upper in (",", "WHERE", "TO", "FROM", "BY"):
            clause, table = word.upper, unquoted(before)
    if clause == "WHERE":
        yield "column", map(quoted_name, catalog.tables.get(table, ()))
        yield "function", function_names() if typed else ()
    elif clause in ("", ","):
        yield "table", map(quoted_name, catalog.tables)
    else:
        yield "node", map(str, catalog.nodes)
    yield "keyword", _cased((*_EXCHANGE[statement[0].upper], "TABLE", "NODE", "WHERE"), typed)


def _cased(keywords: Iterable[str], typed: str) -> Iterable[str]:
    """Keywords as the user writes them: small where the first letters are small."""
    return [word.lower() for word in keywords] if typed[:1].islower() else keywords


def _completions(typed: str, candidates: Iterable[str], meta: str) -> Iterator[Completion]:
    for found in matching(typed, candidates):
        yield Completion(found, -len(typed), display_meta=meta)


def matching(typed: str, candidates: Iterable[str]) -> list[str]:
    """The candidates that fit, those that begin with `typed` first, then those that have it, then the fuzzy ones."""
    ranked = [(rank, i, name) for i, name in enumerate(candidates) if (rank := _rank(typed, name)) is not None]
    return [name for _, _, name in sorted(ranked)]


def _rank(typed: str, candidate: str) -> int | None:
    low, name = typed.lower(), candidate.lower()
    if low == name:
        return None if typed == candidate else 0
    if name.startswith(low):
        return 0
    if len(low) < 2:
        return None
    if low in name:
        return 1
    letters = iter(name)
    return 2 if low[0] == name[0] and all(letter in letters for letter in low) else None
