"""Keeps the statements of a script away from what the target had before the import.

This guards against accidents, such as a script that begins by emptying its database. It does not see the rows that a
routine or dynamic SQL writes, nor a sequence whose name is computed. Only the privileges of the importing role confine
those.
"""

from collections.abc import Iterable
from dataclasses import replace
from itertools import chain, pairwise
from typing import Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, Error
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.entries.oids import FIRST_USER_OID
from exdbsql.shell.importing.loading.target import RELATIONS_SQL, Target
from exdbsql.shell.importing.objects import read_name, written_tables
from exdbsql.shell.importing.steps import Definition, Name
from exdbsql.shell.importing.translation.names import qualified

_CATALOGS: Final = (
    *("class", "type", "proc", "namespace", "trigger", "policy", "rewrite", "extension", "collation", "cast"),
    *("operator", "publication", "subscription", "event_trigger", "statistic_ext", "ts_config", "ts_dict"),
)
_ABSENT: Final = states.UNDEFINED_TABLE, states.UNDEFINED_OBJECT, states.UNDEFINED_FUNCTION, states.INVALID_SCHEMA_NAME


class Ownership:
    """Tells the script's objects from the others by their OIDs, which survive a new name."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._others = self._objects(_CATALOGS)
        self._prepared: dict[str, list[Name]] = {}  # The tables of each PREPARE. EXECUTE resolves their names again.

    def require_own(self, name: Name, subject: str) -> None:
        """Raises `DataError` if the target had this relation before the import."""
        if name.name and ("class", oid := self._target.oid(name)) in self._others:
            is_sequence = self._target.value(f"SELECT relkind = 'S' FROM pg_catalog.pg_class WHERE oid = {oid}")
            kind = "sequence" if is_sequence else "table"
            raise DataError(f"{subject}: the script does not create the {kind} {qualified(name)}")

    def run(self, step: Definition) -> Error | None:
        """Like `Target.define`, for a confined statement. It does not run if it names a relation of the target."""
        names, tokens = list(written_tables(step.sql)), list(scan(step.sql))
        executed = [self._prepared.get(name.value, []) for word, name in pairwise(tokens) if word.is_word("execute")]
        try:
            for name in chain(names, *executed):
                self.require_own(name, step.subject)
        except DataError:
            if step.required:
                raise
            self._target.omit(step, "the script does not create this object")
            return None
        if first_keywords(step.sql, 1) == ("PREPARE",):
            self._prepared.setdefault(read_name(tokens[1:], None)[0].name, []).extend(names)
        word = first_keywords(step.sql, 1)
        calls_routine = word == ("SELECT",) and step.changes_rows  # Any other confined SELECT is a call of setval.
        if word not in (("DROP",), ("DO",), ("CALL",)) and not calls_routine:
            return self._target.define(replace(step, required=step.required and not self._finds_no_rows(step.sql)))
        if self._drops_nothing(step.sql) or not (error := self._attempt(step.sql)):
            return None
        if step.required and error.sqlstate != states.DEPENDENT_OBJECTS_STILL_EXIST:  # PostgreSQL refuses that too.
            error.message = f"{step.subject}: {error.message}"
            raise error
        self._target.omit(step, error.message)
        return error

    def counts(self) -> dict[Name, int]:
        """Counts the rows of the script's tables. The rows of a partitioned table count for its partitions."""
        rows = self._target.query(
            "SELECT c.oid, CASE WHEN NOT pg_table_is_visible(c.oid) THEN nspname END, relname "
            f"FROM {RELATIONS_SQL} WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid >= {FIRST_USER_OID}"
        )
        names = [Name(schema, name) for oid, schema, name in rows if ("class", oid) not in self._others]
        return {name: self._target.value(f"SELECT count(*) FROM ONLY {qualified(name)}") for name in names}

    def _drops_nothing(self, sql: str) -> bool:
        """Whether the statement drops one absent relation. Even that would make the target rebuild its catalogs."""
        if first_keywords(sql, 2) not in [("DROP", kind) for kind in ("TABLE", "VIEW", "INDEX", "SEQUENCE")]:
            return False
        name, rest = read_name(list(scan(sql))[2:], None)
        return all(token.is_word("cascade", "restrict") for token in rest) and not self._target.oid(name)

    def _finds_no_rows(self, sql: str) -> bool:
        """Whether the statement only changes the rows of tables that are absent or empty."""
        if first_keywords(sql, 1) not in (("UPDATE",), ("DELETE",), ("TRUNCATE",)):
            return False
        names = [name for name in written_tables(sql) if self._target.oid(name)]
        if not names:  # The script may write through a view that the target has refused.
            return not any("view" in each.subject.lower().split() for each in self._target.omissions)
        return not any(self._target.query(f"SELECT FROM {qualified(name)} LIMIT 1") for name in names)

    def _attempt(self, sql: str) -> Error | None:
        """Runs a statement, and undoes it if it changes roles or drops other objects. Returns the reason for a refusal.

        A DROP of only absent or other objects is no error, because the script's own database would not have them.
        """
        catalogs, is_drop = {catalog for catalog, _ in self._others}, first_keywords(sql, 1) == ("DROP",)
        others, roles = self._others & self._objects(catalogs), self._roles()
        self._target.query("SAVEPOINT confined")
        if error := self._target.attempt(sql):
            error = None if is_drop and error.sqlstate in _ABSENT else error
        elif self._roles() != roles:
            self._target.query("ROLLBACK TO confined")
            error = DataError("an import does not change roles")
        elif others - self._objects(catalogs):
            left = self._objects(_CATALOGS)
            self._target.query("ROLLBACK TO confined")
            if not is_drop or self._objects(_CATALOGS) - left - others:
                error = DataError("it would also drop objects that the script does not create")
        self._target.query("RELEASE confined")
        return error

    def _roles(self) -> list[object]:
        """Only pg_authid shows a new password, and only a superuser can read it."""
        roles = "authid" if self._target.value("SHOW is_superuser") == "on" else "roles"
        return [
            self._target.query(f"TABLE pg_catalog.pg_{each}") for each in (roles, "auth_members", "db_role_setting")
        ]

    def _objects(self, catalogs: Iterable[str]) -> set[tuple[str, int]]:
        queries = [
            f"SELECT '{each}', oid FROM pg_catalog.pg_{each} WHERE oid >= {FIRST_USER_OID * (each != 'namespace')}"
            for each in catalogs
        ]
        return {(row[0], row[1]) for row in self._target.query(" UNION ALL ".join(queries))}
