"""Stops a script whose rows depend on a definition that the target has refused.

A refused definition is otherwise only listed. PostgreSQL would have given the script's rows its default, or skipped
those that violate its key.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.tokens import scan
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.objects import tokens_with_body, words_of, written_tables
from exdbsql.shell.importing.steps import Definition
from exdbsql.shell.importing.translation.names import literal, quote

# PostgreSQL also refuses these: a violated constraint, a duplicate name, a second primary key or default.
_ALSO_IN_POSTGRESQL: Final = ("23", "42P07", "42710", "42P16", "55000")
_DEFAULT: Final = re.compile(r" alter (?:column )?\S+(?= (?:set default|add generated)\b)")
_UNIQUE_KEY: Final = re.compile(r"create unique index |alter table .* (?:unique|primary key|exclude)\b")
_TRAP: Final = "exdbsql-import-trap"  # No setting has this name, so reading it fails. No real default may contain it.
_TRAP_NUMBER: Final = re.compile(rf"{_TRAP} (\d+)")
# A trap contains the column's former default, so that the target keeps the names in it up to date.
_FORMER: Final = re.compile(rf"(?s){_TRAP} .*? THEN\s(.*)\n +ELSE NULL")


class Refusals:
    """Replaces each refused default by a trap: a default that fails, so that the target finds the rows that need it.

    Like the real default, a trap also serves triggers and routines, and follows renames, rollbacks and LIKE.
    """

    def __init__(self, target: Target) -> None:
        self._target = target
        self._traps: list[Error] = []  # the refusals, by the number in the trap
        self._keys: dict[int | None, Error] = {}  # by the table's OID, which survives a new name

    def note(self, step: Definition, error: Error) -> None:
        """Takes note of a definition that the target has refused."""
        if error.sqlstate.startswith(_ALSO_IN_POSTGRESQL):
            return
        tokens, name = list(scan(step.sql)), next(written_tables(step.sql), None)
        words = words_of(tokens)
        error.message = f"{step.subject}: {error.message}"
        if not (oid := name and name.name and self._target.oid(name)):
            return
        if _UNIQUE_KEY.match(words):
            self._keys[oid] = error
        for default in _DEFAULT.finditer(words) if words.startswith("alter table ") else ():
            column = tokens[words.count(" ", 0, default.end())].value
            below = "" if " table only " in words else f" UNION SELECT relid::oid FROM pg_partition_tree({oid})"
            where = f"attrelid IN (SELECT {oid}::oid{below}) AND attname = {literal(column)}"
            for table, _, kind, former in self._columns(where):  # Each partition has its own former default.
                read, former = f"current_setting('{_TRAP} {len(self._traps)}')", _without_trap(former)
                trap = f"CASE WHEN {read} = '' THEN {former} END" if former else f"{read}::{kind}"
                self._target.attempt(f"ALTER TABLE ONLY {table} ALTER {quote(column)} SET DEFAULT {trap}")
                self._traps.append(error)

    def check_keys(self, step: Definition) -> Definition:
        """Returns the step, unless its rows need a refused key. ON CONFLICT depends on all keys if it names none."""
        if self._keys and step.required and " on conflict do " in words_of(tokens_with_body(step.sql)):
            for name in written_tables(step.sql):
                if error := self._keys.get(self._target.oid(name)):
                    raise error
        return step

    @contextmanager
    def guarding_defaults(self) -> Iterator[None]:
        """Raises the refusal of a default if the block has met its trap. Otherwise, it restores the former defaults."""
        try:
            yield
            if self._traps:  # Deferred triggers can meet a trap, and pending ones prevent ALTER TABLE.
                self._target.query("SET CONSTRAINTS ALL IMMEDIATE")
        except Error as failure:
            self._raise_refusal(failure.message)
            raise
        if self._traps:
            self._raise_refusal(" ".join(each.reason for each in self._target.omissions))
            self._target.query("RESET SESSION AUTHORIZATION")  # The script's last role may not own the tables.
            for table, column, _, trap in self._columns(f"pg_get_expr(adbin, adrelid) LIKE '%{_TRAP}%'"):
                action = f"SET DEFAULT {former}" if (former := _without_trap(trap)) else "DROP DEFAULT"
                self._target.query(f"ALTER TABLE ONLY {table} ALTER {quote(column)} {action}")

    def _raise_refusal(self, message: str) -> None:
        if self._traps and (found := _TRAP_NUMBER.search(message)):
            raise self._traps[int(found[1])] from None

    def _columns(self, condition: str) -> Sequence[tuple[Any, ...]]:
        """Returns the table, name, type and default of columns."""
        return self._target.query(
            "SELECT attrelid::regclass::text, attname, format_type(atttypid, atttypmod), pg_get_expr(adbin, adrelid) "
            f"FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum WHERE {condition}"
        )


def _without_trap(default: str | None) -> str | None:
    if default is None or _TRAP not in default:
        return default
    return found[1] if (found := _FORMER.search(default)) else None
