"""Stops a script whose rows depend on a definition that the target has refused.

A refused definition is otherwise only listed. PostgreSQL would have given the script's rows its default, or skipped
those that violate its key.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.tokens import scan
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.objects import read_name, words_of
from exdbsql.shell.importing.steps import Definition, Name
from exdbsql.shell.importing.translation.names import literal, qualified, quote

# PostgreSQL also refuses these: a violated constraint, a duplicate name, a second primary key or default.
_ALSO_IN_POSTGRESQL: Final = ("23", "42P07", "42710", "42P16", "55000")
_DEFAULT: Final = re.compile(r" alter (?:column )?\S+(?= (?:set default|drop default|add generated)\b)")
_UNIQUE_KEY: Final = re.compile(r"create unique index .*?\bon |alter table (?=.* (?:unique|primary key|exclude)\b)")
_TRAP: Final = "a refused default"  # No setting has this name, so reading it fails.


class Refusals:
    """The errors of refused defaults and unique keys. Tables and columns have numbers, which survive a new name."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._defaults: dict[tuple[int | None, int], Error] = {}
        self._keys: dict[int | None, Error] = {}

    def note(self, step: Definition, error: Error | None) -> None:
        """Takes note of a definition that has run, and of its error."""
        if error.sqlstate.startswith(_ALSO_IN_POSTGRESQL) if error else not self._defaults:
            return
        tokens = list(scan(step.sql))
        words = words_of(tokens)
        if error:
            error.message = f"{step.subject}: {error.message}"
            if key := _UNIQUE_KEY.match(words):
                self._keys[self._target.oid(read_name(tokens[key[0].count(" ") :], None)[0])] = error
        for default in _DEFAULT.finditer(words) if words.startswith("alter table ") else ():
            table = self._target.oid(read_name(tokens[2:], None)[0])
            column = tokens[words.count(" ", 0, default.end())].value
            for number, *_ in self._columns(table, f"attname = {literal(column)}"):
                self._defaults.pop((table, number), None)
                if error:
                    self._defaults[table, number] = error

    def insert(self, name: Name | None, step: Definition) -> int:
        """Runs a write, and returns its row count. ON CONFLICT depends on all keys if it names none."""
        error = name and self._keys and self._keys.get(self._target.oid(name))
        if error and " on conflict do " in words_of(scan(step.sql)):
            raise error
        return self._target.require(step)

    @contextmanager
    def guarding_defaults(self, name: Name | None) -> Iterator[None]:
        """Replaces the table's refused defaults by failing ones, so that the target finds the rows that need them."""
        oid, errors, restoring = self._target.oid(name) if name and self._defaults else None, {}, []
        for (table, number), error in self._defaults.items():
            for _, column, kind, former in self._columns(oid, f"attnum = {number}") if table == oid else ():
                assert name
                alter, trap = f"ALTER TABLE ONLY {qualified(name)} ALTER {quote(column)}", f"{_TRAP} {number}"
                if not self._target.attempt(f"{alter} SET DEFAULT current_setting('{trap}')::{kind}"):
                    errors[f'"{trap}"'] = error
                    restoring.append(f"{alter} SET DEFAULT {former}" if former else f"{alter} DROP DEFAULT")
        try:
            yield
        except Error as failure:
            for trap, error in errors.items():
                if trap in failure.message:
                    raise error from None
            raise
        for sql in restoring:
            self._target.query(sql)

    def _columns(self, table: int | None, condition: str) -> Iterator[tuple[int, str, str, str | None]]:
        yield from self._target.query(
            "SELECT attnum, attname, format_type(atttypid, atttypmod), pg_get_expr(adbin, adrelid) FROM pg_attribute "
            "LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum "
            f"WHERE attrelid = {table or 0} AND NOT attisdropped AND {condition}"
        )
