"""Turns a script, such as that of pg_dump, into a plan.

Statements run in their order. One whose text writes rows must succeed, and the others may become omissions. The import
is one transaction, so a savepoint stands for each transaction that the script rolls back. The drops of ``--clean`` are
skipped, because the loader decides what to replace.
"""

import os
import re
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import islice, pairwise, takewhile
from typing import IO, Any, Final, NamedTuple

import msgpack

from exdbsql.schema.errors import DataError, ProgrammingError
from exdbsql.schema.files.encodings import python_encoding
from exdbsql.schema.lexer.statements import first_keywords, split_statements
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan
from exdbsql.shell.commands.scripts import inputs, precedes_rows, with_dump_settings
from exdbsql.shell.connection.words import command_place, split_commands
from exdbsql.shell.execution.script_lines import Lines, ScriptEncodingError
from exdbsql.shell.importing.copy_text import encode_lines
from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.objects import (
    RELATIONS,
    attached_tables,
    created_object,
    read_name,
    tokens_with_body,
    verdict_on,
    words_of,
)
from exdbsql.shell.importing.postgresql.branches import Branches
from exdbsql.shell.importing.postgresql.settings import SearchPath, dependent_types, read_setting
from exdbsql.shell.importing.steps import ENCODING_HINT, Chunk, Definition, Name, Omission, Plan, Step, Table, Writes
from exdbsql.shell.importing.translation.names import qualified, quote
from exdbsql.shell.render.progress import progress_bar

_CALL: Final = re.compile(r"SELECT (?:pg_catalog\.)?(\w+) ?\(", re.IGNORECASE)
_SETVAL: Final = re.compile(r"'((?:[^']|'')+)', *(-?\d+)(?:, *(true|false|'[tf]'))?\)", re.IGNORECASE)
_SET_CONFIG: Final = re.compile(r"'(search_path|timezone)', *'((?:[^']|'')*)', *(true|false)\)", re.IGNORECASE)
_LISTED: Final = re.compile(r'"[^"]*"|[^\s,]+')
_COPY_COMMAND: Final = re.compile(r"\s*\\(copy\s.*\sfrom\s+stdin\b.*?)[;\s]*", re.IGNORECASE)
_CONNECT_AS: Final = re.compile(r"\\c(?:onnect)?\s+\w+\s+\w")
# These commands of psql only print, or the reader follows them.
_DISPLAY_COMMAND: Final = re.compile(
    r"\\(?:q?echo|warn|timing|pset|[aCfHtTxlz]|o|out|d\w*\+?|conninfo|(?:un)?set|if|elif|else|endif)"
)
_LOCALE: Final = re.compile(r"\b(ICU_LOCALE|LC_COLLATE|LOCALE)\s*=?\s*'([^']*)'", re.IGNORECASE)
_OPENING: Final = re.compile(r"""\$[^$]*\$|/\*|.*?['"]""")
_PLAIN_STRING: Final = re.compile("[nN]?'")
_SUBJECT_LENGTH: Final = 100
_VERSION_7: Final = re.compile(r"-- (?:Data for )?TOC [eE]ntry (?:ID )?\d+ \(OID ")
_TRIGGER_SWITCH: Final = re.compile(r'(?:CREATE TEMP TABLE|DROP TABLE) "tr"|INSERT INTO "tr" SELECT|UPDATE \S*pg_class')
_DATABASE_LABEL: Final = re.compile(r'COMMENT ON DATABASE |ALTER DATABASE (?:\w+|(?:"[^"]*")+) OWNER TO ')
_DATABASE_GRANT: Final = re.compile(r"(?:GRANT|REVOKE) [A-Z, ]+ ON DATABASE ")
_PLPGSQL: Final = re.compile(r"CREATE (?:OR REPLACE |TRUSTED )*PROCEDURAL LANGUAGE '?plpgsql\b")
# Among the drops of --clean, this removes the dependencies of a view.
_EMPTIED_VIEW: Final = re.compile(r"CREATE OR REPLACE VIEW .* AS\nSELECT(?:\n    NULL::.*)+")
_GUARDED_DEFINITION: Final = re.compile(  # as in the output of exdbsql dump
    r"(?i)DO\s+\S*?\s*BEGIN\s+(?:CREATE (?:TYPE|DOMAIN)|ALTER\b[^;]*\bCONSTRAINT)\b[^;]*;"
    r"\s*EXCEPTION[^;]*;\s*END\W*$"
)
_INSERT_CLAUSE: Final = re.compile(r"(?i)\b(?:SELECT|TABLE|CONFLICT)\b")
# These patterns match the result of `words_of`.
_WRITES: Final = re.compile(
    r"(?:^|^prepare .*? as |[;()] |\b(?:begin|then|else|loop|in|analy[sz]e|verbose) )"
    r"(?:(?:insert|merge) into|delete from|truncate|update)\b"
)
_WITHOUT_EFFECT: Final = re.compile(
    r"(?:analy[sz]e|vacuum|cluster|reindex|checkpoint|listen|unlisten|notify|show|lock|load|security|reassign|table)\b"
    r"|discard |explain (?!.*analy)"
    r"|update (?:pg_catalog \. )?pg_(?:class|constraint|database|extension|index|language|proc|settings) "
    r"|select \* from pg_catalog \. pg_restore_"
    r"|select (?!(?:.* )?(?:into |(?!(?:count|sum|min|max|avg|now|version|in|from|exists) )\w+ \())"
)
_FILLS_TABLE: Final = re.compile(r"create (?:\w+ )?table .* as\b")
_TEMPORARY: Final = re.compile(r"create (?:or replace |global |local )?temp(?:orary)? ")
_NAME: Final = r"(?>if exists )?+(?>only )?+\S+ (?>\. \S+ )*+"
_MOVES: Final = re.compile(rf"alter (?:table|view|schema) {_NAME}(?:rename to|set schema) ")
_RESHAPES: Final = re.compile(
    rf"alter sequence {_NAME}(?!owne[rd] |set )|alter (?:table|type) {_NAME}(?:.* , )?(?:rename (?!constraint )|detach "
    r"|alter (?:column )?\S+ (?:(?:set data )?type|restart|set increment)\b"
    r"|(?:add|drop) (?!(?:constraint|primary|unique|foreign|check|exclude|not)\b))"
)
_INSERT_TRIGGER: Final = re.compile(r"create [\w ]*?trigger .* insert ")


class _Savepoint(NamedTuple):
    """The start of a transaction, which has no name, or a savepoint."""

    name: str | None
    at: int  # the number of earlier steps
    state: tuple[Any, ...]  # what ROLLBACK restores in the reader


class _DumpLines(Lines):
    """Notices a dump that lacks its closing comment, and converts the strings of older dumps."""

    is_unfinished = is_version_7 = has_guessed = False
    escapes: bool | None = None  # whether a backslash starts an escape, if the dump says so
    predates_setting = False
    _opening = ""

    def __next__(self) -> str:
        line = super().__next__()
        if line.startswith("-- PostgreSQL database dump"):
            self.is_unfinished = "complete" not in line
        elif self.escapes is None and _VERSION_7.match(line):
            self.is_version_7 = self.predates_setting = True
        elif self.predates_setting if self.escapes is None else self.escapes:
            written, was_open = line, self._opening
            line, self._opening = _with_escape_strings(line, was_open)
            self.has_guessed |= self.escapes is None and "\\" in line and bool(was_open or line != written)
        return line

    def copy_rows(self, *, keeps_returns: bool) -> Iterator[str]:
        for line in self._lines:
            if (row := line.rstrip("\r\n")) == "\\.":
                return
            yield line.removesuffix("\n") if keeps_returns else row
        raise DataError(f"{self.name} is incomplete: it ends inside the rows of a table")


def _with_escape_strings(line: str, opening: str) -> tuple[str, str]:
    """Writes the strings of a line as ``E'...'`` if they may have a backslash, which starts an escape.

    `opening` is the quote or comment that the previous line has left open. The second result is that of this line.
    """
    text = opening + line
    tokens = scan(text)
    while token := next(tokens, None):
        is_open = token.kind is TokenKind.UNFINISHED
        if (is_open or "\\" in token.value) and (quote := _PLAIN_STRING.match(text, token.start)):
            text = f"{text[: token.start]} E'{text[quote.end() :]}"
            tokens = scan(text, token.start)
        elif is_open and (found := _OPENING.match(text, token.start)):
            return text[len(opening) :], found[0]
    return text[len(opening) :], ""


def read_script(
    lines: Iterable[str], name: str, spool: IO[bytes], encoding: str | None, *, is_generated: bool = False
) -> Plan:
    """Reads a whole script. The plan reads its data from `spool`.

    `is_generated` marks a script that the import has requested. Its statements about the source's database do not run.
    """
    try:
        return _Reader(_DumpLines(lines, name), spool, encoding, is_generated).read()
    except ScriptEncodingError as error:
        raise DataError(str(error).partition("; ")[0], hint=ENCODING_HINT) from None


class _Reader:
    def __init__(self, lines: _DumpLines, spool: IO[bytes], encoding: str | None, is_generated: bool) -> None:
        self._is_generated = is_generated
        self._lines, self._spool, self._encoding = lines, spool, encoding
        lines.encoding = encoding or lines.encoding
        self._place, self._line = lines.name, 0
        self._path, self._locale = SearchPath(), ""
        self._savepoints: list[_Savepoint] = []
        self._has_counts, self._has_objects, self._has_rows = True, False, False
        self._knows_relations = True  # until a statement may have created or renamed one that `_relations` lacks
        self._reads_rows = False
        self._branches = Branches()
        self._defining_words: set[str] = set()  # They include the names of all types that the script uses.
        self._prepared: dict[str, str] = {}
        self._needed: set[str] = set()  # the PREPARE statements of executed writes
        self._emptied: set[str] = set()  # the temporary tables with ON COMMIT DELETE ROWS
        self._triggered: set[str] = set()  # the names in the definitions of INSERT triggers
        self._settings: dict[str, str] = {}  # the last statement for each setting, except SET LOCAL
        self._local: list[str] = []
        self._steps: list[Step] = []
        self._omissions: list[Omission] = []
        self._positions: dict[str, tuple[int, bool]] = {}
        self._large_objects: list[int] = []
        self._relations: set[Name] = set()
        self._writes = Records(spool)

    def read(self) -> Plan:
        for text in self._inputs():
            is_active, copy = self._branches.state == "active", _COPY_COMMAND.fullmatch(text)
            if is_active and text.split() in (["\\q"], ["\\quit"]):
                break
            if is_active and copy:
                self._copy(copy[1])
            elif text.startswith("\\") and not copy:
                self._command(text)
            elif is_active:
                for sql in self._split(text):
                    self._statement(sql)
            elif self._branches.state == "unknown":
                hint = "exdbsql shell -f runs it."
                raise DataError(f"{self._place}: an import cannot compute the condition of this \\if", hint=hint)
            elif precedes_rows(text):
                deque(self._lines.copy_rows(keeps_returns=False), maxlen=0)
        if self._branches.state != "active":
            raise DataError(f"{self._lines.name} is incomplete: its last \\if has no \\endif")
        if self._savepoints:
            self._abandon(self._savepoints[0])
        if self._lines.has_guessed:
            reason = "backslashes start escapes, as before PostgreSQL 8.2; SET standard_conforming_strings decides"
            self._omissions.append(Omission("strings", reason, Finding.GUESSED_ESCAPES))
        if self._lines.is_version_7:
            self._omissions.append(
                Omission("completeness", "a dump of PostgreSQL 7 has no end marker", Finding.NO_END_MARKER)
            )
        elif self._lines.is_unfinished:
            raise DataError(f"{self._lines.name} is incomplete: the closing comment of pg_dump is missing")
        return Plan(
            script=list(map(self._with_need, self._steps)),
            has_counts=self._has_counts,
            reads_rows=self._reads_rows,
            positions=self._positions,
            large_objects=self._large_objects,
            omissions=self._omissions,
            locale=self._locale,
        )

    def _inputs(self) -> Iterator[str]:
        for item in with_dump_settings(inputs(self._lines)):
            self._place, self._line, text = f"{self._lines.name}, line {item.line}", item.line, item.text.lstrip()
            if self._branches.state in ("waiting", "done"):  # A command can follow a skipped statement.
                text = text[command_place(text) or 0 :]
            yield from split_commands(text) if text.startswith("\\") else [text]

    def _abandon(self, start: _Savepoint) -> None:
        """Rolls back the open transaction, as psql does. One that loads data is the sign of a truncated file."""
        steps, (_, _, earlier_relations, *_) = self._steps[start.at :], start.state
        if not (earlier_relations or self._has_rows) or any(map(_loads_data, steps)):
            raise DataError(f"{self._lines.name} is incomplete: its last transaction has no COMMIT")
        if steps:
            del self._steps[start.at :]
            self._omissions.append(
                Omission("the last transaction", "it has no COMMIT, so it is not run", Finding.SKIPPED_STATEMENT)
            )

    def _with_need(self, step: Step) -> Step:
        """Makes a setting or a PREPARE required if rows depend on it."""
        if not isinstance(step, Definition):
            return step
        types = dependent_types(step.sql) if first_keywords(step.sql, 1) == ("SET",) else ()
        is_needed = step.sql in self._needed or not self._defining_words.isdisjoint(types)
        return replace(step, required=True) if is_needed else step

    def _split(self, text: str) -> list[str]:
        try:
            return [statement.text for statement in split_statements(text)]
        except ProgrammingError as error:
            raise DataError(f"{self._place}: {error.message}") from None

    def _command(self, text: str) -> None:
        command, *arguments = text.split()
        self._branches.follow(command, arguments)
        if self._branches.state in ("waiting", "done"):
            if command in ("\\if", "\\elif", "\\else"):
                self._omissions.append(Omission(self._numbered(text), "this branch is skipped", Finding.SKIPPED_BRANCH))
            return
        if text.split()[:2] == ["\\connect", "-"] or _CONNECT_AS.match(text):
            self._omissions.append(
                Omission("owners and grants", "\\connect does not change the role", Finding.LOST_OWNER)
            )
        if command in ("\\c", "\\connect") and self._relations and arguments[:1] != ["-"]:
            raise DataError(f"{self._place}: the dump has more than one database", hint="Dump each with pg_dump.")
        precedes_connect = text.split() == ["\\encoding", "SQL_ASCII"]
        if command not in ("\\c", "\\connect", "\\restrict", "\\unrestrict") and not precedes_connect:
            verdict = Finding.NO_EFFECT if _DISPLAY_COMMAND.fullmatch(command) else Finding.SKIPPED_STATEMENT
            self._note(text, "an import runs no backslash commands", verdict)

    def _statement(self, sql: str) -> None:
        if "\\" in sql and any(token.is_symbol("\\") for token in scan(sql)):
            raise DataError(f"{self._place}: an import runs no backslash commands")
        match first_keywords(sql, 3):
            case ("PREPARE", "TRANSACTION"):
                raise DataError(f"{self._place}: an import does not run {_subject(sql)}")
            case ("COMMIT" | "ROLLBACK", "PREPARED"):
                self._omit(sql, "the script has not prepared this transaction")
            case ("BEGIN" | "START" | "COMMIT" | "END" | "ROLLBACK" | "ABORT" | "SAVEPOINT" | "RELEASE", *_):
                self._control(sql)
            case ("CREATE", "DATABASE", *_):
                locales = {key.upper(): value for key, value in _LOCALE.findall(sql)}
                self._locale = locales.get("ICU_LOCALE") or locales.get("LC_COLLATE") or locales.get("LOCALE", "")
            case ("DROP" | "CREATE" as word, *_) if not self._has_objects and (
                word == "DROP" or _EMPTIED_VIEW.fullmatch(sql)
            ):
                pass
            case ("DROP", "TABLE" | "VIEW", *_) if self._knows_relations and self._names_nothing(sql):
                pass
            case _ if _PLPGSQL.match(sql) or (self._lines.is_version_7 and _TRIGGER_SWITCH.match(sql)):
                pass
            case _ if self._is_generated and _DATABASE_LABEL.match(sql):
                pass
            case _ if self._is_generated and _DATABASE_GRANT.match(sql):
                self._omit(sql, "an import changes only the contents of the database")
            case ("CREATE" | "ALTER" | "DROP", "DATABASE" | "ROLE" | "USER" | "GROUP" | "SYSTEM" | "CLUSTER", *_):
                self._omit(sql, "an import changes only the contents of the database")
            case ("GRANT" | "REVOKE", *_) if " on " not in words_of(scan(sql)):
                self._omit(sql, "an import does not change roles")
            case ("CREATE" | "ALTER" | "COMMENT" | "GRANT" | "REVOKE" | "REFRESH", *_):
                self._define(sql)
            case ("DROP", kind, *_):
                is_table = kind in ("TABLE", "SCHEMA") and not self._names_nothing(sql)
                self._run(sql, writes=is_table and self._has_rows)
                self._has_counts &= not is_table
            case ("RESET", "ALL"):
                for name in [*self._settings, *self._local]:
                    if name not in ("role", "session", "constraints", "transaction", "characteristics"):
                        self._set(_reset(name))
            case ("SET" | "RESET", *_):
                self._set(sql)
            case ("INSERT", "INTO", *_):
                self._insert(sql)
            case ("PREPARE" | "EXECUTE" as word, *_):
                self._prepared_statement(word, sql)
            case ("COPY", *_):
                self._copy(sql)
            case _:
                self._call(sql)

    def _find(self, tokens: Sequence[Token]) -> Name:
        return self._path.find(read_name(tokens, None)[0], self._relations)

    def _names_nothing(self, sql: str) -> bool:
        names, is_schema = {token.value for token in scan(sql)}, first_keywords(sql)[1:] == ("SCHEMA",)
        return names.isdisjoint((each.schema or "public") if is_schema else each.name for each in self._relations)

    def _control(self, sql: str) -> None:
        word, *rest = [token.value for token in scan(sql)]
        names, is_named = [each.name for each in self._savepoints], word == "release" or "to" in rest
        if not names and (is_named or word == "savepoint"):
            self._note(sql, "it is not in a transaction", Finding.NO_EFFECT)
        elif word == "savepoint" or (word in ("begin", "start") and not names):
            self._save(rest[-1] if word == "savepoint" and rest else None)
        elif is_named and (not rest or rest[-1] not in names):
            raise DataError(f"{self._place}: {_subject(sql)}: the savepoint does not exist")
        elif names and word not in ("begin", "start"):
            at = len(names) - 1 - names[::-1].index(rest[-1]) if is_named else 0
            if word in ("rollback", "abort"):
                self._roll_back(self._savepoints[at], sql)
            del self._savepoints[at:]
            while self._local and not self._savepoints:
                name = self._local.pop()
                self._set(self._settings.get(name) or _reset(name))
            if (is_named and word == "rollback") or rest[-2:] == ["and", "chain"]:
                self._save(names[at])

    def _save(self, name: str | None) -> None:
        copies = dict(self._settings), list(self._local), set(self._relations)
        state = *copies, self._path, self._lines.encoding, self._lines.escapes
        self._savepoints.append(_Savepoint(name, len(self._steps), state))

    def _roll_back(self, point: _Savepoint, sql: str) -> None:
        """The statements run all the same, because they advance sequences."""
        self._settings, self._local, self._relations, self._path, self._lines.encoding, self._lines.escapes = (
            point.state
        )
        for at, each in enumerate(self._steps[point.at :], point.at):
            if isinstance(each, Definition) and each.is_confined:
                self._steps[at] = replace(each, required=False)
        if point.at < len(self._steps):
            step = Definition(f"{self._place}: {_subject(sql)}", "SAVEPOINT script", required=True, changes_rows=True)
            self._steps.insert(point.at, step)
            self._steps += [replace(step, sql=f"{action} script") for action in ("ROLLBACK TO", "RELEASE")]
            self._has_counts = False

    def _run(self, sql: str, *, writes: bool = False, may_write: bool = False) -> None:
        """Adds a confined statement. It must succeed if it is known to write rows."""
        if changes_rows := writes or may_write:
            self._has_counts = self._knows_relations = False
            self._has_objects = self._has_rows = True
        subject = self._numbered(sql)
        self._steps.append(Definition(subject, sql, required=writes, is_confined=True, changes_rows=changes_rows))

    def _numbered(self, sql: str) -> str:
        """Returns a statement's line and start for the report. The file's name is left out, as it can be temporary."""
        return f"line {self._line}: {_subject(sql)}"

    def _receive(self, table: Name) -> None:
        """Notes that a table gets rows."""
        self._has_rows = True
        self._has_counts &= table.name not in self._triggered
        if table.name in self._emptied:
            raise DataError(f"{self._place}: an import is one transaction, so it has no ON COMMIT DELETE ROWS")

    def _insert(self, sql: str) -> None:
        name = self._find(list(islice(scan(sql), 2, 8)))
        if _INSERT_CLAUSE.search(sql):
            words = words_of(scan(sql))
            self._reads_rows |= bool(re.search(" (?:select|table) ", words))
            self._has_counts &= " do update " not in words
        self._write(name, sql)

    def _define(self, sql: str) -> None:
        definition, tokens = Definition(_subject(sql), sql, schema=self._path.first), list(scan(sql))
        words, self._has_objects = words_of(_outside_parentheses(tokens)), True
        kept = (each for first, each in zip(tokens, tokens[2:], strict=False) if not first.is_word("without"))
        self._defining_words.update(each.value for each in kept)  # WITHOUT TIME ZONE needs no zone.
        if re.match(r"create (?:\w+ )*table .* on commit delete rows", words):
            hidden = self._find(tokens[words.split().index("table") + 1 :])
            self._emptied.add(hidden.name)
            if hidden in self._relations:  # Later statements would reach the table that this one hides.
                self._receive(hidden)
            self._note(sql, "an import is one transaction, so it has no ON COMMIT DELETE ROWS", Finding.NO_EFFECT)
            return
        if words.startswith("create function ") and self._lines.escapes and "\\" in sql:
            self._omit(sql, "a backslash in the body's strings now starts an escape only in E'...'")
        if _TEMPORARY.match(words):
            self._run(sql)
            self._has_counts = self._knows_relations = False
            return
        if (item := created_object(definition)) is not None:
            definition = replace(
                definition, subject=f"{item.kind} {qualified(item.name)}", required=item.kind == "table"
            )
            if item.kind in RELATIONS:
                self._relations.add(item.name)
            if _FILLS_TABLE.match(words) and not words.endswith(" with no data"):
                self._has_counts, self._has_rows = False, True
                definition = replace(definition, changes_rows=True, is_confined=True)  # Its query can write.
        elif words.startswith("alter table ") and self._find(tokens[2:]) not in self._relations:
            if not self._knows_relations and " owner to " not in words:
                self._run(sql, may_write=True)
            elif not re.search(" drop | trigger all$", words):  # from --clean and --disable-triggers
                self._omit(sql, "the dump does not create this table")
            return
        elif _MOVES.match(words) or _RESHAPES.match(words):
            if _MOVES.match(words):
                self._has_counts = self._knows_relations = False
            self._run(sql, writes=self._has_rows and bool(re.search(" using (?!index )", words)))
            return
        elif words.startswith("alter table "):
            definition = replace(definition, required=" row level security" in words or " attach partition " in words)
        elif words.startswith("create policy ") and " as restrictive" in words:
            table = qualified(self._find(tokens[4:]))
            denial = f"CREATE POLICY {quote(tokens[2].value)} ON {table} AS RESTRICTIVE USING (false)"
            definition = replace(definition, fallback=Definition("a policy that hides all rows", denial, required=True))
        is_alter = words.startswith(("alter table ", "alter index "))
        changed = [read_name(tokens[2:], None)[0]] if is_alter else attached_tables(tokens)
        if any(self._path.may_find_other(name, self._relations) for name in changed):
            definition = replace(definition, is_confined=True)
        if _INSERT_TRIGGER.match(words):
            self._triggered |= {token.value for token in tokens}
        self._steps.append(definition)

    def _set(self, sql: str) -> None:
        """The import is one transaction, so the end of the script's own one must undo SET LOCAL."""
        name, values, is_local = read_setting(sql)
        if is_local and not self._savepoints:
            return
        if is_local:
            self._local.append(name)
        else:
            self._settings[name] = sql
        match name:
            case "client_encoding":
                self._lines.encoding = self._codec(values[0] if values else "UTF8")
            case "standard_conforming_strings":
                self._lines.escapes = "".join(values).lower() in ("off", "false", "no", "0")
            case "check_function_bodies" if not self._steps and self._lines.is_unfinished:
                self._lines.predates_setting = True  # Later versions set standard_conforming_strings before this.
                self._steps.append(Definition(_subject(sql), sql))
            case "search_path":
                self._path = SearchPath(values)
                self._steps.append(Definition(_subject(sql), sql, required=True))
            case "transaction_timeout" | "default_with_oids" | "client_min_messages":
                pass
            case _:
                self._steps.append(Definition(_subject(sql), sql))

    def _codec(self, name: str) -> str:
        encoding = self._encoding or ("utf-8" if name.upper() == "SQL_ASCII" else python_encoding(name))
        if encoding is None:
            raise DataError(f'{self._place}: the encoding "{name}" is unknown')
        return encoding

    def _prepared_statement(self, word: str, sql: str) -> None:
        """A prepared write must succeed only if the script executes it."""
        name = read_name(list(islice(scan(sql), 1, 2)), None)[0].name
        if word == "PREPARE":
            self._prepared[name] = sql
        elif _is_write(prepared := self._prepared.get(name, "")):
            self._needed.add(prepared)
        self._run(sql, writes=word == "EXECUTE" and self._prepared.get(name) in self._needed, may_write=True)

    def _call(self, sql: str) -> None:
        call = _CALL.match(sql)
        function, arguments = (call[1].lower(), sql[call.end() :]) if call else ("", "")
        if function == "setval" and (found := _SETVAL.fullmatch(arguments)):
            name = self._find(list(scan(found[1].replace("''", "'"))))
            self._positions[qualified(name)] = int(found[2]), str(found[3]).lower() not in ("false", "'f'")
            self._steps.append(Definition(f"sequence {qualified(name)}", sql, is_confined=True))
        elif function == "set_config" and (found := _SET_CONFIG.fullmatch(arguments)) and found[2]:
            schemas = [quote(name.strip('"') if '"' in name else name.lower()) for name in _LISTED.findall(found[2])]
            value = ", ".join(schemas) if found[1].lower() == "search_path" else f"'{found[2]}'"
            self._set(f"SET {'LOCAL ' * (found[3].lower() == 'true')}{found[1]} = {value}")
        elif function in ("setval", "set_config"):
            self._steps.append(Definition(self._numbered(sql), sql, is_confined="setval" in sql.lower()))
        elif function in ("lo_create", "lo_open", "lowrite", "lo_close", "lo_put"):
            if function == "lo_create":
                self._large_objects += map(int, re.findall(r"\d+", arguments))
            self._write(None, sql)
        elif _WITHOUT_EFFECT.match(words := words_of(scan(sql))):
            verdict = verdict_on(sql) if words.startswith(("security", "reassign", "update")) else Finding.NO_EFFECT
            self._note(sql, "an import does not run such statements; exdbsql shell -f does", verdict)
        elif function != "lo_unlink" or self._large_objects:  # An earlier call is from --clean.
            self._run(sql, writes=_is_write(sql), may_write=not _GUARDED_DEFINITION.match(sql))

    def _write(self, name: Name | None, sql: str) -> None:
        last = self._steps[-1] if self._steps else None
        follows_savepoint = self._savepoints and self._savepoints[-1].at == len(self._steps)
        if not isinstance(last, Writes) or last.name != name or follows_savepoint:
            if name is not None:
                self._receive(name)
            records = self._writes = Records(self._spool)
            self._steps.append(Writes(name, lambda: (Definition(at, text, required=True) for at, text in records)))
        self._writes.append(self._place, sql)

    def _copy(self, sql: str) -> None:
        """The target reads the options. It gets the rows in UTF-8."""
        tokens = list(scan(sql))[1:]
        name, rest = self._find(tokens), read_name(tokens, None)[1]
        listed = list(takewhile(lambda token: not token.is_word("from", "to"), rest))
        if not _is_from_stdin(rest := rest[len(listed) :]):
            raise DataError(f"{self._place}: an import runs only COPY ... FROM stdin", hint="exdbsql shell -f runs it.")
        self._receive(name)
        options, encoding = sql[rest[1].end :].strip(), self._lines.encoding
        for word, value in pairwise(takewhile(lambda token: not token.is_word("where"), rest)):
            if word.is_word("encoding") and value.kind is not TokenKind.SYMBOL:
                self._lines.encoding = self._codec(value.value)
                options = f"{sql[rest[1].end : value.start]} 'UTF8' {sql[value.end :]}"
        records, file, first, count = Records(self._spool), self._lines.name, self._lines.number, 0
        with progress_bar(f"reading {qualified(name)}") as report:
            for chunk in encode_lines(self._lines.copy_rows(keeps_returns=bool(options))):
                records.append(*chunk)
                count += chunk.rows
                report(count, None)
        self._lines.encoding, columns = encoding, [token.value for token in listed[1::2]]
        table = Table(name, "", columns, lambda _: map(Chunk._make, records), lambda row: f"{file}, line {first + row}")
        self._steps.append(replace(table, row_count=count, copy_options=options))

    def _omit(self, sql: str, reason: str) -> None:
        self._note(sql, reason, verdict_on(sql))

    def _note(self, text: str, reason: str, verdict: Verdict) -> None:
        self._omissions.append(Omission(_subject(text), reason, verdict))


def _loads_data(step: Step) -> bool:
    return not isinstance(step, Definition) or step.subject.startswith("table ")


def _is_write(sql: str) -> bool:
    """Whether the statement's text writes rows. Strings count only if a block can pass them to EXECUTE."""
    tokens = tokens_with_body(sql)
    is_dynamic = any(token.is_word("execute") for token in tokens)
    strings = [scan(token.value) for token in tokens if is_dynamic and token.kind is TokenKind.STRING]
    return any(_WRITES.search(words_of(each)) for each in (tokens, *strings))


def _outside_parentheses(tokens: Iterable[Token]) -> Iterator[Token]:
    depth = 0
    for token in tokens:
        depth += token.is_symbol("(")
        if depth == 0:
            yield token
        depth -= token.is_symbol(")")


def _is_from_stdin(tokens: Sequence[Token]) -> bool:
    return len(tokens) >= 2 and tokens[0].is_word("from") and tokens[1].is_word("stdin")


def _reset(name: str) -> str:
    return "RESET SESSION AUTHORIZATION" if name == "session" else f"RESET {'.'.join(map(quote, name.split('.')))}"


def _subject(sql: str) -> str:
    """Returns the start of a statement. It ends before the first string, which can be a password."""
    whole = " ".join(sql.split())
    start = whole.partition("'")[0][:_SUBJECT_LENGTH]
    return whole if start == whole else f"{start.rstrip()} ..."


class Records:
    """Consecutive records at the end of a shared file. Only the newest instance may append."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._start = file.seek(0, os.SEEK_END)
        self._count = 0

    def append(self, *values: object) -> None:
        """Writes one record."""
        self._file.write(msgpack.packb(values))
        self._count += 1

    def __iter__(self) -> Iterator[Any]:
        self._file.seek(self._start)
        unpacker = msgpack.Unpacker(self._file, max_buffer_size=0)
        return (unpacker.unpack() for _ in range(self._count))
