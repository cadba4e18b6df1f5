"""Start-up schemas: a dump or an application's schema file becomes a dictionary with seed data.

The script runs in a private in-memory database, so each statement means what it means in a session. The definitions
and contents of that database are the result.

Only a new database needs that result. An existing one may stem from a script that SQL now refuses, and the caller does
not know yet which it will open. The dictionary of such a script carries the error, which a new database raises.
"""

import logging
import re
from dataclasses import dataclass, field, fields, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, Self

from exdbsql.commands.definitions.roles import STARTUP_DATABASE, hiding_passwords
from exdbsql.commands.syntax.cluster_syntax import AlterCluster
from exdbsql.commands.syntax.control import parse_control
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.common.interface import IDLE
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.seed import Seed
from exdbsql.engine.query import dictionary as public
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.upgrade.schema_files import former_reading, was_always_refused
from exdbsql.schema import sqlstate
from exdbsql.schema.credentials.passwords import redact
from exdbsql.schema.ddl.files import canonical, schema_text
from exdbsql.schema.ddl.parser import is_ddl
from exdbsql.schema.errors import DataError, Error, NotSupportedError, ProgrammingError
from exdbsql.schema.files.encodings import with_line_feeds
from exdbsql.schema.files.schema_sources import is_path
from exdbsql.schema.lexer.statements import Splitter, StatementText, first_keywords
from exdbsql.schema.lexer.tokens import TokenKind, scan, unfinished_error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.admissions import NO_CLUSTER, Admission
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECTS
from exdbsql.schema.model.statements.ddl_statements import AccessChange
from exdbsql.schema.values.input_clock import is_relative
from exdbsql.session.session import Session

log = logging.getLogger("exdbsql")

_IGNORED_COMMAND: Final = re.compile(
    r"\\(restrict|unrestrict|echo|qecho|timing|pset|(un)?set\s+(ON_ERROR_STOP|ECHO|QUIET|VERBOSITY))\b"
)
_CONNECT: Final = re.compile(r"\\(c|connect)\b")
_DATABASE_STATEMENTS: Final = frozenset((verb, "DATABASE") for verb in ("CREATE", "DROP", "ALTER"))
_DISTRIBUTED_DATABASE: Final = "CREATE", "DISTRIBUTED", "DATABASE"
_COPY_LINE: Final = re.compile(r", line (\d+)")

_END_OF_DATA: Final = re.compile(r"^\\\.[ \t]*\r?$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class SeededDictionary(public.Dictionary):
    """The dictionary of a start-up schema whose definitions are not its whole result."""

    seed: Seed | None = field(default=None, compare=False, repr=False)

    def changed(self, **parts: Any) -> Self:
        """Always refused, because the rows would no longer match the definitions."""
        raise NotSupportedError("a dictionary with seed rows cannot be changed", hint="Add the DDL to the schema file.")


def split_seed(dictionary: Dictionary) -> tuple[Dictionary, Seed | None]:
    """The definitions of a new database, and the seed data if there is any."""
    if not isinstance(dictionary, SeededDictionary):
        return dictionary, None
    if dictionary.seed is not None and dictionary.seed.refusal is not None:
        return new_dictionary(), dictionary.seed
    return new_dictionary(**_definitions(dictionary)), dictionary.seed


def _definitions(dictionary: Dictionary) -> dict[str, Any]:
    return {part.name: getattr(dictionary, part.name) for part in fields(Dictionary) if part.init}


def read_startup_schema(source: str | Path) -> str:
    """A text that means the same as this file or text."""
    with schema_text(source) as text:
        return _with_uniform_lines(text) if is_path(source) else text


def load_startup_schema(source: str | Path) -> Dictionary:
    """Read a start-up schema from a file or a text. Errors carry the file, line and column.

    An error of a statement becomes `Seed.refusal`. It is raised at once if no earlier release can have accepted the
    script.
    """
    text = read_startup_schema(source)
    try:
        dictionary, seed = _run(text)
    except Error as error:
        error.file = str(Path(source)) if is_path(source) else None
        run = partial(_run, text, is_quiet=True)
        if was_always_refused(text, iter(ScriptReader(text).next_statement, None), error, run):
            raise
        log.warning("the start-up schema cannot create a database, so it needs an existing one: %s", error)
        dictionary, seed = former_reading(text, lambda: run(skips_errors=True)[0]), Seed({}, {}, refusal=error)
    return dictionary if seed is None else SeededDictionary(**_definitions(dictionary), seed=seed)


def check_startup_schema(source: str | Path, database: Database) -> None:
    """Raise the error that a durable database would give for this schema at its start."""
    assert database.storage is not None
    given, seed = split_seed(load_startup_schema(source))
    database.storage.require_schema(given if database.replication is None else canonical(given), seed)


def _with_uniform_lines(text: str) -> str:
    """The line endings of a file of plain DDL must not change its digest."""
    statements = iter(ScriptReader(text).next_statement, None)
    is_plain = "\r" in text and all(is_ddl(first_keywords(one.text)) for one in statements)
    return with_line_feeds(text) if is_plain else text


def _run(text: str, *, is_quiet: bool = False, skips_errors: bool = False) -> tuple[Dictionary, Seed | None]:
    if not text:
        return new_dictionary(), None
    with hiding_passwords(), Database(STARTUP_DATABASE, Engine(new_dictionary())) as database:
        database.statements.user_functions.may_come_later = True
        script = _Script(database.open_session(), text)
        script.run(is_quiet=is_quiet, skips_errors=skips_errors)
        seed = Seed.of(database.engine)
        return database.dictionary, replace(seed or Seed({}, {}), reads_clock=True) if script.reads_clock else seed


class _Script:
    """One run of a script.

    Attributes:
        reads_clock: its DDL has a constant such as ``'now'``, so another run may give other definitions.
    """

    def __init__(self, session: Session, text: str) -> None:
        self.reads_clock = False
        session.autocommit = True
        self._session = session
        self._text = text
        self._reader = ScriptReader(text)

    def run(self, *, is_quiet: bool, skips_errors: bool) -> None:
        transaction_start = 0
        while (statement := self._reader.next_statement()) is not None:
            if self._session.transaction_state == IDLE:
                transaction_start = statement.offset
            try:
                self._execute(statement.text)
                if self._session.engine.tables_by_id[LARGE_OBJECTS.id].count():
                    hint = "Load them after the start. The option --no-blobs of pg_dump omits them."
                    raise NotSupportedError("large objects in a start-up schema are not supported", hint=hint)
            except Error as error:
                if not skips_errors:
                    self._locate(error, statement)
                    raise
            for notice in () if is_quiet else self._session.take_notices():
                level = logging.WARNING if notice.startswith("WARNING") else logging.INFO
                log.log(level, "start-up schema: %s", notice)
        if self._session.transaction_state != IDLE:
            raise ProgrammingError(
                "the schema ends without committing this transaction",
                sqlstate=sqlstate.ACTIVE_SQL_TRANSACTION,
                hint="Add COMMIT, or check whether the file is truncated.",
                position=transaction_start,
                statement=self._text,
            )

    def _execute(self, sql: str) -> None:
        words = first_keywords(sql)
        if is_ddl(words) and not self.reads_clock:
            self.reads_clock = any(one.kind is TokenKind.STRING and is_relative(one.value) for one in scan(sql))
        if _IGNORED_COMMAND.match(sql) or words == ("SET", "CLIENT_ENCODING"):  # the text is already decoded
            return
        if _CONNECT.match(sql) or words in _DATABASE_STATEMENTS or first_keywords(sql, 3) == _DISTRIBUTED_DATABASE:
            if self._session.engine.dictionary.relation_names():
                raise NotSupportedError(
                    "a start-up schema defines one database",
                    hint="Commands that create, alter, drop or select a database must precede the first table.",
                )
            log.info("start-up schema: ignored %s", sql)
        elif sql.startswith("\\"):
            raise NotSupportedError(f"the command {sql.split()[0]} is not supported in a start-up schema")
        elif words[:1] == ("COPY",) and _reads_stdin(sql):
            self._copy(sql)
        elif words == ("ALTER", "CLUSTER") and (admission := _admission_in(sql)) is not None:
            self._session.perform(lambda transaction: transaction.execute_ddl(AccessChange("ALTER CLUSTER", admission)))
        elif words[:1] == ("CREATE",) and not {"FUNCTION", "PROCEDURE"}.isdisjoint(first_keywords(sql, 4)):
            self._session.run(sql.replace("\r\n", "\n"))  # Line endings must not change the digest of a body.
        else:
            self._session.run(sql)

    def _copy(self, sql: str) -> None:
        data = self._reader.copy_data()
        copy = self._session.copy_in(sql)
        try:
            copy.write(data.text)
            copy.finish()
        except Error as error:
            if line := _COPY_LINE.search(error.context or ""):
                rest = data.text.split("\n", int(line[1]) - 1)[-1]
                error.position, error.statement = data.offset + len(data.text) - len(rest), self._text
            raise

    def _locate(self, error: Error, statement: StatementText) -> None:
        """Make the position of the error relative to the whole script."""
        if error.statement is not self._text:
            within = error.position if error.statement in (None, statement.text, redact(statement.text)) else None
            error.position, error.statement = statement.offset + (within or 0), self._text


def _admission_in(sql: str) -> Admission | None:
    """The admission of ADMIT SITE. The cluster that commits the seed data binds it to its ID."""
    from exdbsql.schema.credentials.site_keys import key_text, load_key

    statement = parse_control(sql)
    if not isinstance(statement, AlterCluster) or (wanted := statement.admission) is None:
        return None
    return wanted._replace(key=key_text(load_key(wanted.key)), cluster_id=NO_CLUSTER)


def _reads_stdin(sql: str) -> bool:
    statement = parse_control(sql)
    return isinstance(statement, Copy) and statement.is_from and statement.file is None


class ScriptReader:
    """Reads a script from start to end."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0

    def next_statement(self) -> StatementText | None:
        """The next statement or backslash command, or None at the end.

        Raises:
            ProgrammingError: a string, a quoted name or a comment is not terminated.
        """
        text, start, end = self._text, None, 0
        splitter = Splitter()
        for token in scan(text, self._position):
            self._position = token.end
            if token.kind is TokenKind.UNFINISHED:
                raise unfinished_error(text, token)
            if start is None and token.is_symbol("\\"):
                self._position = self._next_line()
                return StatementText(text[token.start : self._position].rstrip(), token.start)
            if not splitter.ends_statement(token):
                start, end = token.start if start is None else start, token.end
            elif start is not None:
                break
        return None if start is None else StatementText(text[start:end], start)

    def copy_data(self) -> StatementText:
        """The lines between the last statement and the end-of-data marker.

        Raises:
            DataError: the marker is missing, or another statement is on the line of the COPY.
        """
        start = self._next_line()
        if next(scan(self._text[self._position : start]), None) is not None:
            raise DataError(
                "COPY FROM STDIN must be the last statement on its line", sqlstate=sqlstate.BAD_COPY_FILE_FORMAT
            )
        marker = _END_OF_DATA.search(self._text, start)
        if marker is None:
            raise DataError(
                'the COPY data does not end with a line "\\."',
                sqlstate=sqlstate.BAD_COPY_FILE_FORMAT,
                hint="The file may be truncated.",
            )
        self._position = marker.end()
        return StatementText(self._text[start : marker.start()], start)

    def _next_line(self) -> int:
        return self._text.find("\n", self._position) + 1 or len(self._text)
