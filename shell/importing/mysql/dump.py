"""Collects the objects and rows that the statements of a dump create."""

import re
from collections import Counter
from dataclasses import dataclass
from textwrap import shorten
from typing import IO, Final, NamedTuple

from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.mysql.clauses import TOKEN, Clauses
from exdbsql.shell.importing.mysql.constants import decode
from exdbsql.shell.importing.mysql.definitions import Key, SourceTable
from exdbsql.shell.importing.mysql.evaluation import Evaluator
from exdbsql.shell.importing.mysql.rows import Reading, Rows
from exdbsql.shell.importing.mysql.script import DumpError, Script, not_importable
from exdbsql.shell.importing.mysql.variables import SAVED_FOR_DEFINITION, SAVED_FOR_DUMP, Variables
from exdbsql.shell.importing.steps import Omission

type SourceName = tuple[str, str]  # the database and the object

_PROGRAMS: Final = ("TRIGGER", "PROCEDURE", "FUNCTION", "EVENT", "PACKAGE")
_INDEXES: Final = ("UNIQUE INDEX", "FULLTEXT INDEX", "SPATIAL INDEX", "INDEX")
_OBJECTS: Final = ("TABLE", "VIEW", "SEQUENCE", "DATABASE", "SCHEMA", *_INDEXES, *_PROGRAMS)
_WITHOUT_EFFECT: Final = (
    "FLUSH",
    *(f"DROP {kind}" for kind in ("SEQUENCE", *_PROGRAMS)),
)
_ONLY_READING: Final = ("SELECT", "SHOW", "DESCRIBE", "DESC", "EXPLAIN", "ANALYZE", "OPTIMIZE", "CHECK", "XA END")
_ON_ACCOUNTS: Final = ("GRANT", "REVOKE", "CREATE USER", "CREATE ROLE", "ALTER USER")
_CHANGING_ROWS: Final = ("UPDATE", "DELETE", "LOAD", "ROLLBACK", "XA ROLLBACK")
_CLOSED_BY: Final = {
    "LOCK": "UNLOCK",
    **dict.fromkeys(["START TRANSACTION", "BEGIN"], "COMMIT"),
    **dict.fromkeys(["XA START", "XA BEGIN"], "XA COMMIT"),
}
# Such a query gives no rows if its table has none, or if its ending excludes them.
_PLAIN_QUERY: Final = re.compile(
    r"(?is)SELECT\s(?P<columns>[\w\s.,*`]+?)\sFROM\s+(?P<table>`[^`]+`|\w+)"
    r"(?:\s+(?P<never>WHERE\s+(?:0|FALSE|1\s*=\s*[02]|0\s*=\s*1)|LIMIT\s+0)|\s+(?:WHERE|ORDER|LIMIT)\s[^()]*)?"
)
_PLACEHOLDER: Final = re.compile(r"SELECT\s+(?:1|NULL) AS ")  # A real definition has "select" in lower case.
_UNCHECKED: Final = Omission(
    "completeness",
    "the dump has no end marker, so missing rows or tables at its end cannot be detected",
    Finding.NO_END_MARKER,
)
_SYSTEM_DATABASES: Final = frozenset({"mysql", "sys", "performance_schema", "information_schema"})


class SourceView(NamedTuple):
    """A view. The query includes its CHECK OPTION."""

    columns: list[str]
    query: str
    invoker: bool


@dataclass
class SourceSequence:
    """A sequence of MariaDB."""

    options: str  # in the target's dialect
    position: tuple[int, bool] | None = None  # the arguments of setval


class Dump:
    """The contents of a dump."""

    def __init__(
        self, file_name: str, script: Script, spool: IO[bytes], encoding: str | None, evaluator: Evaluator
    ) -> None:
        self.file_name = file_name
        self.tables: dict[SourceName, SourceTable] = {}
        self.rows: dict[SourceName, Rows] = {}
        self.views: dict[SourceName, SourceView] = {}
        self.sequences: dict[SourceName, SourceSequence] = {}
        self.omissions: list[Omission] = []
        self.lacks_zone = False
        self._script, self._spool, self._encoding = script, spool, encoding
        self._variables, self._evaluator = Variables(), evaluator
        self._database = ""
        self._collations: dict[str, str] = {}  # the default of each database
        self._awaited: set[str] = set()  # the statements that must still follow
        self._placeholders: set[SourceName] = set()  # the views whose definitions must still follow
        self._insert_triggers: dict[SourceName, SourceName] = {}  # the table of each trigger that no INSERT has met
        self._functions = {"NEXTVAL", "SETVAL"}  # those that can write
        self._has_end_marker = False  # whether closing SET statements must follow the last CREATE or INSERT
        # The last statement if it was an INSERT. Most statements repeat it with other rows.
        self._insert: tuple[bytes, Rows, Reading] | None = None

    def read(self) -> None:
        """Reads all statements. Raises `DumpError`."""
        for statement in self._script.statements():
            if not self._insert or statement != self._insert[0]:
                self._end_insert()
                self._run(statement)
            if self._insert:
                self._insert[1].add(self._script, self._insert[2])
        self._end_insert()
        self._check_completeness()
        for table in self.tables.values():
            if table.query:  # Until here, the script could still drop or truncate the table.
                raise not_importable(f"CREATE TABLE {table.name} ... SELECT")
        if not (self.tables or self.views or self.sequences or self.omissions):
            raise DumpError("the dump has no tables")
        if not self._has_end_marker:
            self.omissions.append(_UNCHECKED)
        self._drop_system_databases()

    def _check_completeness(self) -> None:
        if self._variables.unrestored:
            raise DumpError("the dump is incomplete: its closing SET statements are missing")
        if self._awaited:
            raise DumpError(f"the dump is incomplete: its last {min(self._awaited)} statement is missing")
        if self._placeholders:
            raise DumpError(f'the dump is incomplete: the definition of view "{min(self._placeholders)[1]}" is missing')

    def _run(self, statement: bytes) -> None:
        text = self._decode(statement)
        clauses = Clauses(text)
        if clauses.peek() in {"CREATE", "INSERT", "REPLACE"}:
            self._has_end_marker = bool(self._variables.unrestored & SAVED_FOR_DUMP)
        if _changes_rows(Clauses(text)):
            raise not_importable(text.partition("'")[0])
        if clauses.peek() in {"INSERT", "REPLACE"}:
            self._start_insert(statement, clauses)
        elif clauses.accept("BEGIN NOT ATOMIC", "SET STATEMENT") or (
            clauses.peek() == "SET" and self._calls_function(text)
        ):
            self._omit(text)
        elif clauses.accept("SET"):
            self._variables.assign(clauses)
        elif clauses.accept("USE"):
            self._database = clauses.value()
        elif opening := clauses.accept(*_CLOSED_BY):
            self._awaited.add(_CLOSED_BY[opening])
        elif closing := clauses.accept(*_CLOSED_BY.values()):
            self._awaited.discard(closing)
        elif not (self._define(clauses) or Clauses(text).accept(*_WITHOUT_EFFECT)):
            self._omit(text)

    def _omit(self, text: str) -> None:
        verdict: Verdict = Finding.SKIPPED_STATEMENT
        if Clauses(text).accept(*_ON_ACCOUNTS):
            verdict, text = Finding.LOST_PRIVILEGES, re.split("(?i)IDENTIFIED", text)[0]  # A password can follow.
        elif Clauses(text).accept(*_ONLY_READING) and not self._calls_function(text):
            verdict = Finding.NO_EFFECT
        self.omissions.append(Omission(f"line {self._script.line}", f"not run: {shorten(text, 40)}", verdict))

    def _calls_function(self, text: str) -> bool:
        return any(name.upper() in self._functions for name in re.findall(r"(\w+)`?\s*\(", text))

    def _decode(self, statement: bytes) -> str:
        # Definitions are in UTF-8 even if the rows are not, and the default of a binary column is in no encoding.
        text = decode(statement, self._variables.encoding, "surrogateescape")
        if self._encoding and re.search("[\udc80-\udcff]", text):
            text = decode(statement, self._encoding, "surrogateescape")
        return TOKEN.sub(self._standard_token, text)

    def _standard_token(self, match: re.Match[str]) -> str:
        token = match[0]
        if re.search("[\udc80-\udcff]", token) and not match.string[: match.start()].endswith("DEFAULT "):
            raise UnicodeError(f"the statement is not valid {self._variables.encoding}")
        if token.startswith('"') and self._variables.has_mode("ANSI"):
            return "`" + token[1:-1].replace('""', '"').replace("`", "``") + "`"
        return token

    def _define(self, clauses: Clauses) -> bool:
        if clauses.accept("CREATE"):
            return self._create(clauses)
        if verb := clauses.accept("ALTER TABLE", "ALTER ONLINE TABLE", "ALTER IGNORE TABLE"):
            is_optional, name = clauses.accept("IF EXISTS"), clauses.path(self._database)
            if name in self.tables or not is_optional:
                self._alter(verb, name, clauses)
        elif clauses.accept("RENAME TABLE", "RENAME TABLES"):
            clauses.accept("IF EXISTS")
            for item in clauses.split():
                old, _ = item.path(self._database), item.rest("TO")  # NOWAIT or WAIT n
                self._rename(old, item)
        elif clauses.accept("TRUNCATE TABLE", "TRUNCATE"):
            self.rows.pop(name := clauses.path(self._database), None)
            if name not in self.tables or not (table := self.tables[name]).columns:
                return False
            table.next_value, table.misfits, table.query = 1, Counter(), ""
        elif clauses.accept("ALTER DATABASE", "ALTER SCHEMA"):
            is_named = clauses.peek() not in ("DEFAULT", "CHARACTER", "CHARSET", "COLLATE")
            self._set_collation(clauses.value() if is_named else self._database, clauses)
        elif clauses.accept("DROP DATABASE", "DROP SCHEMA"):
            clauses.accept("IF EXISTS")
            database = clauses.value()
            for name in [each for each in [*self.tables, *self.views] if each[0] == database]:
                self._drop(name)
        elif clauses.accept("DROP TRIGGER"):
            clauses.accept("IF EXISTS")
            self._insert_triggers.pop(clauses.path(self._database), None)
        elif clauses.accept("DROP TABLE", "DROP TEMPORARY TABLE", "DROP VIEW"):
            clauses.accept("IF EXISTS")
            for item in clauses.split():
                self._drop(item.path(self._database))
        elif clauses.accept("DO SETVAL", "SELECT SETVAL"):
            return self._set_position(Clauses(clauses.group()))
        else:
            return False
        return True

    def _set_collation(self, database: str, options: Clauses) -> None:
        while options:
            if options.accept("COLLATE", "CHARSET", "CHARACTER SET"):
                self._collations[database] = options.value()
            else:
                options.take()

    def _alter(self, verb: str, name: SourceName, clauses: Clauses) -> None:
        actions = clauses.split()
        renames = [
            each for each in actions if each.peek() == "RENAME" and each.peek(1) not in ("COLUMN", "INDEX", "KEY")
        ]
        if actions := [each for each in actions if each not in renames]:
            table, rows = self._table(name), self.rows.get(name)
            if "IGNORE" in verb:
                table.merging = f"{self.file_name}, line {self._script.line}: {verb} {table.name} needs the "
            table.alter(actions, rows.alter if rows else None)
        if renames:
            self._rename(name, renames[-1])

    def _rename(self, old: SourceName, clauses: Clauses) -> None:
        clauses.accept("RENAME TO", "RENAME AS", "RENAME", "TO")
        new = clauses.path(self._database)
        if not (old in self.views or (old in self.tables and self.tables[old].columns)):
            self._omit(f"RENAME TABLE {old[1]} TO {new[1]}")
        elif new != old and (new in self.tables or new in self.views):
            raise DumpError(f'cannot rename "{old[1]}": "{new[1]}" already exists')
        elif old in self.views:
            self.views[new] = self.views.pop(old)
        else:
            for table in self.tables.values():
                table.follow_rename(old, new)
            self.tables[new] = self.tables.pop(old)
            if old in self.rows:
                self.rows[new] = self.rows.pop(old)
            self._insert_triggers = {key: new if each == old else each for key, each in self._insert_triggers.items()}

    def _skip_empty_query(self, table: SourceTable) -> None:
        """Leaves out the query of CREATE TABLE if it gives no rows. MySQL puts the columns that it selects last."""
        if not (found := _PLAIN_QUERY.fullmatch(table.query)) or "UNION" in table.query.upper().split():
            return
        source = self.tables.get(name := Clauses(found["table"]).path(self._database))
        if found["never"] or (source and not source.query and name not in self.rows):
            for last_word in re.findall(r"(`[^`]+`|\w+|\*)\s*(?:,|$)", found["columns"].lower()):
                for key in list(source.columns) if source and last_word == "*" else [last_word.strip("`")]:
                    if key in table.columns:
                        table.columns[key] = table.columns.pop(key)
            table.unknown.append(table.query)
            table.query = ""

    def _create(self, clauses: Clauses) -> bool:
        modifiers = []
        while not (kind := clauses.accept(*_OBJECTS)):
            if not clauses:
                return False
            modifiers.append(clauses.take().upper())
        is_optional, name = clauses.accept("IF NOT EXISTS"), clauses.path(self._database)
        if kind == "TABLE":
            if is_optional and name in self.tables and self.tables[name].columns:
                return True
            if name in self.rows and "REPLACE" not in modifiers:
                raise DumpError(f'table "{name[1]}" is created after its rows')
            self._drop(name)
            (table := self._table(name)).create(clauses)
            self._skip_empty_query(table)
        elif kind in ("DATABASE", "SCHEMA"):
            self._set_collation(name[1], clauses)
        elif kind == "VIEW":
            self._create_view(name, modifiers, clauses)
        elif kind == "SEQUENCE":
            self.sequences[name] = SourceSequence(_sequence_options(clauses))
        elif kind in _INDEXES:
            clauses.rest("ON")
            clauses.take()
            table = self._table(clauses.path(self._database))
            table.keys.append(Key(kind.split()[0], name[1], clauses.group(), clauses.rest()))
        elif kind in _PROGRAMS and name[0] not in _SYSTEM_DATABASES:
            verdict = Finding.LOST_TRIGGER if kind in ("TRIGGER", "EVENT") else Finding.LOST_DEFINITION
            self.omissions.append(
                Omission(f'{kind.lower()} "{name[1]}"', "stored programs are not translated", verdict)
            )
            if clauses.accept("BEFORE INSERT ON", "AFTER INSERT ON"):
                self._insert_triggers[name] = clauses.path(name[0])
            elif kind == "FUNCTION":
                self._functions.add(name[1].upper())
        return True

    def _create_view(self, name: SourceName, modifiers: list[str], clauses: Clauses) -> None:
        """A dump creates each view twice: first as a placeholder that selects constants, and at its end in full."""
        self._drop(name)
        columns = clauses.values()
        clauses.accept("AS")
        self.views[name] = SourceView(columns, clauses.rest(), "INVOKER" in modifiers)
        if name in self._placeholders:
            self._placeholders.remove(name)
        elif SAVED_FOR_DEFINITION in self._variables.unrestored and _PLACEHOLDER.match(self.views[name].query):
            self._placeholders.add(name)

    def _set_position(self, arguments: Clauses) -> bool:
        sequence = self.sequences.get(arguments.path(self._database))
        if sequence and arguments.accept(","):
            sequence.position = arguments.integer(), not arguments.accept(", 0")
        return sequence is not None

    def _start_insert(self, statement: bytes, clauses: Clauses) -> None:
        words = [clauses.take().upper()]
        while word := clauses.accept("IGNORE", "DELAYED", "LOW_PRIORITY", "INTO"):
            words.append(word)
        name = clauses.path(self._database)
        table = self._table(name)
        if not {"REPLACE", "IGNORE"}.isdisjoint(words):
            table.merging = f"{self.file_name}, line {self._script.line}: {' '.join(words)} {table.name} needs the "
        names = clauses.values() or [column.name for column in table.columns.values()]
        if not clauses.accept("VALUES", "VALUE"):
            raise DumpError("an INSERT may have only rows of constants and expressions")
        if self._variables.has_mode("NO_BACKSLASH_ESCAPES"):
            raise DumpError("the SQL mode NO_BACKSLASH_ESCAPES is not supported")
        if len({*map(str.lower, names)}) < len(names):
            raise DumpError("an INSERT names a column twice")
        for column in names:
            if table.columns and column.lower() not in table.columns:
                raise DumpError(f'table "{table.name}" has no column "{column}"')
        if name not in self.rows:
            width = len(names) or self._script.row_width()
            self.rows[name] = Rows(self.file_name, self._spool, table, names, width, self._evaluator, self._variables)
        elif self.rows[name].names != names and not table.columns:
            raise DumpError(f'the INSERT statements of table "{table.name}" name different columns')
        for trigger in [trigger for trigger, each in self._insert_triggers.items() if each == name]:
            del self._insert_triggers[trigger]
            reason = (
                f'trigger "{trigger[1]}" did not run for its rows, so the rows or values that it writes are missing'
            )
            self.omissions.append(Omission(f'table "{table.name}"', reason, Finding.ROWS_OF_TRIGGER))
        self.lacks_zone |= not self._variables.zone
        encoding, zone = self._encoding or self._variables.encoding, self._variables.zone or "+00:00"
        reading = Reading(encoding, zone, tuple(names))
        self._insert = statement, self.rows[name], reading

    def _end_insert(self) -> None:
        if self._insert:
            self._insert[1].flush()
        self._insert = None

    def _table(self, name: SourceName) -> SourceTable:
        return self.tables.setdefault(name, SourceTable(*name, collation=self._collations.get(name[0], "")))

    def _drop(self, name: SourceName) -> None:
        for objects in (self.tables, self.rows, self.views):
            objects.pop(name, None)
        self._insert_triggers = {trigger: table for trigger, table in self._insert_triggers.items() if table != name}

    def _drop_system_databases(self) -> None:
        for name in [*self.tables, *self.views]:
            if name[0] in _SYSTEM_DATABASES:
                self._drop(name)
                verdict = Finding.LOST_PRIVILEGES if name[0] == "mysql" else Finding.SERVER_DATABASE
                self.omissions.append(Omission(f'database "{name[0]}"', "it belongs to the MySQL server", verdict))


def _changes_rows(clauses: Clauses) -> bool:
    """Whether skipping the statement would leave wrong rows. A call is only listed, because its effect is unknown."""
    if clauses.accept("SET STATEMENT"):
        clauses.rest("FOR")
        return not clauses.accept("FOR SELECT", "FOR SHOW", "FOR ANALYZE TABLE", "FOR OPTIMIZE")
    if clauses.accept("WITH"):
        while clauses and clauses.peek() not in {"SELECT", "UPDATE", "DELETE"}:
            clauses.take()
    return bool(clauses.accept(*_CHANGING_ROWS))


def _sequence_options(clauses: Clauses) -> str:
    options = ""
    while clauses:
        if option := clauses.accept("START WITH", "MINVALUE", "MAXVALUE", "INCREMENT BY"):
            options += f" {option} {clauses.integer()}"
        elif clauses.take().upper() == "CYCLE":
            options += " CYCLE"
    return options
