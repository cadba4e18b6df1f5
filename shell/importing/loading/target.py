"""The statements of an import on the target's connection."""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from itertools import compress
from typing import Any, Final

from exdbsql import Connection
from exdbsql.common.result import result_of
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ClusterError, DataError, Error
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.shell.importing.copy_text import select_fields
from exdbsql.shell.importing.losses import Finding, Loss
from exdbsql.shell.importing.objects import restricted_roles, verdict_on
from exdbsql.shell.importing.steps import Definition, Name, Omission, Table
from exdbsql.shell.importing.translation.names import literal, qualified, quote, quote_all
from exdbsql.shell.render.progress import progress_bar

RELATIONS_SQL: Final = "pg_class c JOIN pg_namespace n ON n.oid = relnamespace"
# These errors describe the connection, the transaction or the machine, and not the statement.
_FATAL_STATES: Final = ("08", "25", "40", "53", "55P03", "57", "58")
_COPY_PLACE: Final = re.compile(r'^COPY .*?, line (\d+)(?:, column (.*?))?(?:: "|$)', re.MULTILINE)
_ACCESS: Final = "owners and grants"  # A dump has such statements for each object, so they share an omission.
_MISSING_ROLE: Final = re.compile(r'role "(.*)" does not exist', re.DOTALL)


class Target:
    """A connection in a transaction. It collects what the database has refused or warned of."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self.omissions: list[Omission] = []
        self._created_roles: set[str] = set()

    def query(self, sql: str, parameters: Sequence[object] | None = None) -> Sequence[tuple[Any, ...]]:
        """Runs a statement, and returns its rows."""
        return self._connection.session.execute(sql, parameters).rows

    def value(self, sql: str) -> Any:
        """Returns the only value of a query."""
        return self.query(sql)[0][0]

    def change(self, sql: str, rows: Sequence[Sequence[object]]) -> int:
        """Runs a statement for each row of parameters, and returns the number of changed rows."""
        return result_of(self._connection.session.run_many(sql, rows)).rowcount

    def oid(self, name: Name) -> int | None:
        """Returns the OID of a relation, or None if it does not exist."""
        found: int | None = self.value(f"SELECT to_regclass({literal(qualified(name))})::oid")
        return found

    def is_node_local(self, name: Name) -> bool:
        """Tells whether a table that existed before the import is LOCAL or DISTRIBUTED."""
        if not self._node_local:
            return False
        shown = "CASE WHEN pg_table_is_visible(c.oid) THEN '' ELSE nspname || '.' END || relname"
        return self.value(f"SELECT {shown} FROM {RELATIONS_SQL} WHERE c.oid = {self.oid(name)}") in self._node_local

    @cached_property
    def _node_local(self) -> set[str]:
        return {row[0] for row in self.query("SHOW TABLES") if row[1] in ("local", "distributed")}

    def count(self, name: Name) -> int:
        """Counts the rows of a table."""
        return int(self.value(f"SELECT count(*) FROM {qualified(name)}"))

    def column_types(self, name: Name) -> dict[str, str]:
        """Returns the SQL type of each column. For a domain, it is the base type."""
        rows = self.query(
            "WITH RECURSIVE c (number, name, id, modifier, depth) AS (SELECT attnum, attname, atttypid, atttypmod, 0 "
            f"FROM pg_attribute WHERE attrelid = {self.oid(name) or 0} AND attnum > 0 AND NOT attisdropped UNION ALL "
            "SELECT number, name, typbasetype, typtypmod, depth + 1 FROM c JOIN pg_type ON oid = id AND typtype = 'd') "
            "SELECT name, format_type(id, modifier) FROM c ORDER BY number, depth"
        )
        return {row[0]: row[1] for row in rows}

    def attempt(self, *steps: str | Callable[[], object]) -> Error | None:
        """Runs statements or functions in one savepoint. Returns the error if the database refuses any of them."""
        refusal = None
        self.query("SAVEPOINT attempt")
        try:
            for step in steps:
                self._execute(step) if isinstance(step, str) else step()
        except Error as error:
            if isinstance(error, ClusterError) or error.sqlstate.startswith(_FATAL_STATES):
                raise
            self.query("ROLLBACK TO attempt")
            refusal = error
        self.query("RELEASE attempt")
        return refusal

    def require(self, definition: Definition) -> int:
        """Runs a statement that must succeed, and returns its row count."""
        try:
            return self._execute(definition.sql)
        except Error as error:
            error.message = f"{definition.subject}: {error.message}"
            raise

    def define(self, definition: Definition) -> Error | None:
        """Runs a definition. One that is refused and not required becomes an omission, and returns its error."""
        if definition.required:
            self.require(definition)
            return None
        while (error := self.attempt(definition.sql)) and self._supplies_role(definition.sql, error):
            pass
        if error is None or error.sqlstate == states.DUPLICATE_SCHEMA:
            for role in sorted(self._created_roles & restricted_roles(definition.sql) if self._created_roles else ()):
                reason = f'it restricts nobody else, because the members of role "{role}" are unknown; create it first'
                self.omissions.append(Omission(definition.subject, reason, Finding.LOST_PRIVILEGES))
            return None
        if 'role "' in error.message and verdict_on(definition.sql) in (Loss.OWNERS, Loss.PRIVILEGES):
            self.omit(replace(definition, subject=_ACCESS), error.message)
            return error
        reason = error.message + (f" ({error.detail.rstrip('.')})" if error.detail else "")
        is_violated = error.sqlstate in (states.FOREIGN_KEY_VIOLATION, states.CHECK_VIOLATION)
        if is_violated and self.attempt(f"{definition.sql} NOT VALID") is None:
            reason = f"added as NOT VALID, so it checks only new rows: {reason}"
        elif definition.fallback is not None:
            self.define(definition.fallback)
            reason += f"; replaced by {definition.fallback.subject}"
        elif definition.sql.startswith("CREATE "):
            reason = f"not created: {reason}"
        self.omit(definition, reason)
        return error

    def omit(self, definition: Definition, reason: str) -> None:
        """Reports a statement that has not had its effect."""
        self.omissions.append(Omission(definition.subject, reason, definition.loss or verdict_on(definition.sql)))

    def _supplies_role(self, sql: str, error: Error) -> bool:
        """Creates the role that a definition lacks, if the user may. A script cannot act as such a role."""
        found = _MISSING_ROLE.fullmatch(error.message)
        if not found or first_keywords(sql, 1) == ("SET",) or self.attempt(f"CREATE ROLE {quote(found[1])}"):
            return False
        self._created_roles.add(found[1])
        reason = "created without LOGIN, other attributes or memberships, because the source only names it"
        self.omissions.append(Omission(f'role "{found[1]}"', reason, Finding.CREATED_ROLE))
        return True

    def check_created_owners(self) -> None:
        """Reports the created roles whose views or routines would show more rows if they bypassed row security."""
        if not self._created_roles:
            return
        owners = self.query(
            "SELECT pg_get_userbyid(id) FROM (SELECT relowner FROM pg_class WHERE relkind IN ('v', 'm') AND "
            "coalesce(reloptions::text, '') !~ 'security_invoker=(t|on|y|1)' "
            "UNION SELECT proowner FROM pg_proc WHERE prosecdef) AS owners (id) WHERE EXISTS "
            "(SELECT FROM pg_class WHERE relrowsecurity AND (relforcerowsecurity OR relowner <> id))"
        )
        reason = "its views or routines obey row security here, but may bypass it in the source; create the role first"
        for role in sorted(self._created_roles & {row[0] for row in owners}):
            self.omissions.append(Omission(f'role "{role}"', reason, Finding.LOST_OWNER))

    def check_collations(self, view: Name, columns: Collection[str]) -> None:
        """Reports those of a view's columns that have derived no collation from a table."""
        rows = self.query(
            "SELECT attname FROM pg_attribute JOIN pg_collation c ON c.oid = attcollation "
            f"WHERE attrelid = {self.oid(view) or 0} AND collname IN ('default', 'C') ORDER BY attnum"
        )
        if lost := [row[0] for row in rows if row[0] in columns]:
            reason = f"case and accents now count where a query compares or sorts {quote_all(lost)}"
            self.omissions.append(Omission(f"view {qualified(view)}", reason, Finding.LOST_COLLATION))

    def copy_into_new(self, table: Table) -> int:
        """Like `copy`. A column stays generated only if its translated expression gives the source's values."""
        name, generated = qualified(table.name), self._generated_columns(table.name)
        extra = {column: f"{at} in the source" for at, column in enumerate(table.columns) if column in generated}
        for column, given in extra.items():
            self.query(f"ALTER TABLE {name} ADD {quote(given)} {self.column_types(table.name)[column]}")
        count = self.copy(replace(table, columns=[extra.get(column, column) for column in table.columns]))
        for column, given in (map(quote, pair) for pair in extra.items()):
            differs = f"{column} IS DISTINCT FROM {given}"
            # A script for MariaDB can write NULL in place of every generated value.
            if self.value(f"SELECT bool_or({differs}) AND count({given}) > 0 FROM {name}"):
                self.query(f"ALTER TABLE {name} ALTER {column} DROP EXPRESSION")
                self.query(f"UPDATE {name} SET {column} = {given} WHERE {differs}")
                reason = "it keeps its values but is not generated: the expression gives other values here"
                self.omissions.append(Omission(f"table {name}, column {column}", reason, Finding.LOST_RULE))
            self.query(f"ALTER TABLE {name} DROP {given}")
        return count

    def copy(self, table: Table) -> int:
        """Loads a table, and returns the number of rows in the source."""
        types, name, sent = self.column_types(table.name), qualified(table.name), 0
        if missing := [column for column in table.columns if column not in types]:
            raise DataError(f"table {name} in the target has no column {quote_all(missing)}")
        generated = self._generated_columns(table.name)
        if table.columns and generated.issuperset(table.columns):
            raise DataError(f"the source has only generated columns of table {name}")
        is_sent = [column not in generated for column in table.columns]
        columns = f"({quote_all(list(compress(table.columns, is_sent)))})" if table.columns else ""
        self.omissions += [
            Omission(
                f'table {name}, column "{column}"',
                "the target computes it, so the source's values are not used",
                Finding.RECOMPUTED_VALUES,
            )
            for column in table.columns
            if column in generated
        ]

        def chunks() -> Iterator[bytes]:
            nonlocal sent
            for chunk in table.read([types[column] for column in table.columns]):
                yield chunk.data if all(is_sent) or table.copy_options else select_fields(chunk.data, is_sent)
                sent += chunk.rows
                report(sent, table.row_count)

        try:
            with progress_bar(name) as report:
                stored = self._copy_in(f"COPY {name} {columns} FROM STDIN {table.copy_options}", chunks())
        except Error as error:
            _locate(error, table)
            raise
        if table.copy_options:  # They can skip lines, or join them.
            return stored
        return sent if table.row_count is None else table.row_count

    def _generated_columns(self, name: Name) -> set[str]:
        sql = f"SELECT attname FROM pg_attribute WHERE attrelid = {self.oid(name) or 0} AND attgenerated <> ''"
        return {row[0] for row in self.query(sql)}

    def _copy_in(self, sql: str, chunks: Iterator[bytes]) -> int:
        """Uses the session, as the shell does. A cursor would parse the statement, which loads the engine."""
        stream = self._connection.session.copy_in(sql)
        try:
            stream.write_all(chunks)
        except BaseException:
            with suppress(Error):
                stream.abort("the import has stopped")
            raise
        result = result_of(stream.finish())
        self.omissions += [Omission("warning", text, Finding.CONVERTED_VALUES) for text in _warnings(result.notices)]
        return result.rowcount

    def _execute(self, sql: str) -> int:
        result = self._connection.session.execute(sql)
        for text in _warnings(result.notices):
            loss = verdict_on(sql)
            self.omissions.append(
                Omission(_ACCESS if loss in (Loss.OWNERS, Loss.PRIVILEGES) else "warning", text, loss)
            )
        return result.rowcount


def _warnings(notices: Sequence[str]) -> list[str]:
    return [each.removeprefix("WARNING:").strip().partition("\n")[0] for each in notices if each.startswith("WARNING:")]


def _locate(error: Error, table: Table) -> None:
    """Replaces the error's place in the COPY stream by its place in the source."""
    if (place := _COPY_PLACE.search(error.context or "")) is None:
        if table.copy_options:
            error.message = f"{table.locate(0)}: {error.message}"
        return
    key = re.match(r"Key \((.*?)\)=", error.detail or "")
    column = place[2] or error.column or (key and key[1])
    where = table.locate(int(place[1])) + (f", column {column}" if column else "")
    error.message = f"{where}: {error.message}"
    error.context = error.hint = None  # the hints name options of COPY
