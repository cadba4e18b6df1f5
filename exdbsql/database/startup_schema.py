"""Start-up schemas: a dump or an application's schema file becomes a dictionary with seed data.

The script runs in a private in-memory database, so each statement means what it means in a session. The definitions
and contents of that database are the result. Plain DDL is only parsed: it may use functions that the application
registers after it has opened the database.
"""

import logging
import re
from contextlib import suppress
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from typing import Any, Final, Self

from exdbsql.commands.definitions.roles import STARTUP_DATABASE, hiding_passwords
from exdbsql.commands.syntax.cluster_syntax import AlterCluster
from exdbsql.commands.syntax.control import parse_control
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.common.interface import IDLE
from exdbsql.database.database import Database
from exdbsql.engine.compat.rules import PUBLISHER_SPELLINGS, STARTUP_RULES, STARTUP_SPELLINGS
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.alterations import check_expressions, single_steps
from exdbsql.engine.disk.binding import require_rocksdb
from exdbsql.engine.durability.seed import Seed
from exdbsql.engine.query import dictionary as public
from exdbsql.engine.query.bound.literals import may_have_styled_dates, with_iso_dates
from exdbsql.engine.query.definitions.time_zones import utc_warnings
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.txn.sequences import restarted_by
from exdbsql.schema import sqlstate
from exdbsql.schema.bound.new_texts import with_new_texts
from exdbsql.schema.changes.check_zones import with_all_marks
from exdbsql.schema.credentials.passwords import redact
from exdbsql.schema.ddl.files import definitions_in, schema_text
from exdbsql.schema.ddl.parser import is_ddl, parse_ddl
from exdbsql.schema.errors import DataError, Error, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.statements import Splitter, StatementText, first_keywords, split_statements
from exdbsql.schema.lexer.tokens import TokenKind, scan, unfinished_error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import INITIAL_ACCESS
from exdbsql.schema.model.objects.admissions import NO_CLUSTER, Admission
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECTS
from exdbsql.schema.model.statements.ddl_statements import AccessChange
from exdbsql.schema.versioning.overrides import Overrides, overriding, running_startup_schema
from exdbsql.session.session import Session

log = logging.getLogger("exdbsql")

_IGNORED_COMMAND: Final = re.compile(
    r"\\(restrict|unrestrict|echo|qecho|timing|pset|(un)?set\s+(ON_ERROR_STOP|ECHO|QUIET|VERBOSITY))\b"
)
_CONNECT: Final = re.compile(r"\\(c|connect)\b")
_DATABASE_STATEMENTS: Final = frozenset((verb, "DATABASE") for verb in ("CREATE", "DROP", "ALTER"))
_PUBLICATION: Final = re.compile("publication", re.IGNORECASE)
_SKIPPED: Final = {
    "REPLICA IDENTITY": r"replica\s+identity\s+(full|nothing|using)",
    "the INCLUDE of a key": r"\b(unique|distinct|key)\s*\([^()]*\)\s*include\b",
    "COMMENT ON SCHEMA public": r'comment\s+on\s+schema\s+"?public\b',
}
_COPY_LINE: Final = re.compile(r", line (\d+)")

_END_OF_DATA: Final = re.compile(r"^\\\.[ \t]*\r?$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class SeededDictionary(public.Dictionary):
    """The dictionary of a start-up schema that inserts rows or sets sequences."""

    seed: Seed | None = field(default=None, compare=False, repr=False)

    def changed(self, **parts: Any) -> Self:
        """Always refused, because the rows would no longer match the definitions."""
        raise NotSupportedError("a dictionary with seed rows cannot be changed", hint="Add the DDL to the schema file.")


def split_seed(dictionary: Dictionary) -> tuple[Dictionary, Seed | None]:
    """The definitions of a new database, and the seed data if there is any.

    A cluster begins with the `canonical` definitions, which lack the marks of checks. Its seed adds them.
    """
    seed = None
    if isinstance(dictionary, SeededDictionary):
        seed, dictionary = dictionary.seed, new_dictionary(**_definitions(dictionary))
    marked = with_all_marks(dictionary)
    for warning in utc_warnings(new_dictionary(), marked):
        log.warning("start-up schema: %s", warning)
    if dictionary.access != INITIAL_ACCESS or marked is not dictionary:
        seed = replace(seed or Seed({}, {}), access=dictionary.access)
    return marked, seed


def _definitions(dictionary: Dictionary) -> dict[str, Any]:
    return {part.name: getattr(dictionary, part.name) for part in fields(Dictionary) if part.init}


def load_startup_schema(source: str | Path) -> Dictionary:
    """Read a start-up schema from a file or a text. Errors carry the file, line and column."""
    with schema_text(source) as text, hiding_passwords(), running_startup_schema(STARTUP_SPELLINGS):
        if _PUBLICATION.search(text) and _creates_publication(text):
            with running_startup_schema(PUBLISHER_SPELLINGS):
                return _load(text, source, None)
        for clause in (clause for clause, pattern in _SKIPPED.items() if re.search(pattern, text, re.IGNORECASE)):
            log.warning("start-up schema: %s has no effect, because the schema creates no publication", clause)
        # A schema that feature level 1 accepts must give the same definitions as in all earlier releases.
        with suppress(Error):
            return _load(text, source, STARTUP_RULES)
        return _load(text, source, None)


def _creates_publication(text: str) -> bool:
    reader = ScriptReader(text)
    with suppress(Error):  # The run of the script reports it with its position.
        for statement in iter(reader.next_statement, None):
            if (words := first_keywords(statement.text)) == ("CREATE", "PUBLICATION"):
                return True
            if words[:1] == ("COPY",) and _reads_stdin(statement.text):
                reader.copy_data()
    return False


def _load(text: str, source: str | Path, overrides: Overrides | None) -> Dictionary:
    with overriding(overrides):
        dictionary = _plain_definitions(text, source)
    if dictionary is not None:
        if any(table.storage == "disk" for table in dictionary.tables.values()):
            require_rocksdb("storage = disk")
        seed = _restarted_sequences(text)
    else:
        with Database(STARTUP_DATABASE, Engine(new_dictionary())) as database:
            _Script(database.open_session(), text, overrides).run()
            seed, dictionary = Seed.of(database.engine), _as_at_level_1(database.dictionary)
    return dictionary if seed is None else SeededDictionary(**_definitions(dictionary), seed=seed)


def _as_at_level_1(dictionary: Dictionary) -> Dictionary:
    """Drop the methods and options of the indexes if feature level 1 has everything else."""
    indexes = dictionary.indexes
    for name, index in dictionary.indexes.items():
        if index.method != "btree" or index.options:
            indexes = indexes.set(name, index.as_btree())
    if indexes is not dictionary.indexes:
        with suppress(Error), overriding(STARTUP_RULES):
            check_expressions(new_dictionary(), new_dictionary().with_all(parse_ddl(dictionary.to_sql())))
            return replace(dictionary, indexes=indexes)
    return dictionary


def _plain_definitions(text: str, source: str | Path) -> Dictionary | None:
    """The dictionary of a script that is plain DDL, or None if the script needs a session."""
    starts = (first_keywords(one.text) for one in iter(ScriptReader(text).next_statement, None))
    if all(is_ddl(words) and words[-1] not in ("DATABASE", "SCHEMA") for words in starts):
        try:
            return None if _has_styled_dates(text) else definitions_in(text, source, new_dictionary())
        except Error as error:  # a session also accepts forms such as OWNER TO and CREATE TABLE AS
            if error.sqlstate not in (sqlstate.SYNTAX_ERROR, sqlstate.FEATURE_NOT_SUPPORTED):
                raise
    return None


def _has_styled_dates(ddl: str) -> bool:
    """Whether a session would rewrite a date constant to ISO 8601, or report an error in a script that may have one."""
    if not may_have_styled_dates(ddl):
        return False
    dictionary = new_dictionary()
    try:
        for text, _ in split_statements(ddl):
            for statement in parse_ddl(text, dictionary.all_types):
                if with_new_texts(statement, dictionary, with_iso_dates) != statement:
                    return True
                dictionary = dictionary.with_ddl(statement)
    except Error:
        return True
    return False


def _restarted_sequences(ddl: str) -> Seed | None:
    """The effect of RESTART clauses, which is not part of a dictionary."""
    if "restart" not in ddl.lower():
        return None
    dictionary = new_dictionary()
    upcoming: dict[int, int] = {}
    for statement in parse_ddl(ddl):
        for step, made in single_steps(dictionary, statement):
            upcoming |= restarted_by(step, made)
            dictionary = made
    sequences = {name: upcoming[one.id] for name, one in dictionary.sequences.items() if one.id in upcoming}
    return Seed({}, sequences) if sequences else None


class _Script:
    """One run of a script, which stops at the first error. `overrides` apply to ALTER and DROP."""

    def __init__(self, session: Session, text: str, overrides: Overrides | None) -> None:
        self._overrides = overrides
        session.autocommit = True
        self._session = session
        self._text = text
        self._reader = ScriptReader(text)

    def run(self) -> None:
        transaction_start = 0
        while (statement := self._reader.next_statement()) is not None:
            if self._session.transaction_state == IDLE:
                transaction_start = statement.offset
            try:
                alters = first_keywords(statement.text)[:1] in (("ALTER",), ("DROP",))
                with overriding(self._overrides if alters else None):
                    self._execute(statement.text)
                if self._session.engine.tables_by_id[LARGE_OBJECTS.id].count():
                    hint = "Load them after the start. The option --no-blobs of pg_dump omits them."
                    raise NotSupportedError("large objects in a start-up schema are not supported", hint=hint)
            except Error as error:
                self._locate(error, statement)
                raise
            for notice in self._session.take_notices():
                log.log(
                    logging.WARNING if notice.startswith("WARNING") else logging.INFO, "start-up schema: %s", notice
                )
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
        if _IGNORED_COMMAND.match(sql) or words == ("SET", "CLIENT_ENCODING"):  # the text is already decoded
            return
        if _CONNECT.match(sql) or words in _DATABASE_STATEMENTS:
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
