"""Computes the expressions in the rows of a script, by running their translation in a private database in memory.

Its one transaction gives all rows the same current time.
"""

import re
from datetime import datetime
from decimal import Decimal
from functools import cached_property, lru_cache
from typing import Final

import exdbsql
from exdbsql.schema.errors import Error
from exdbsql.shell.importing.mysql.constants import ConstantError
from exdbsql.shell.importing.mysql.rewrites import MySQLTranslator
from exdbsql.shell.importing.steps import Name
from exdbsql.shell.importing.translation.expressions import Relation, UntranslatableError
from exdbsql.shell.importing.translation.names import literal

READS_CLOCK: Final = "rows that ask for the current time get that of the import"
_CLOCK: Final = re.compile(r"(?i)\bnow\(\)|\bCURRENT_")
_VOLATILE: Final = re.compile(r"(?i)random")


class Evaluator:
    """Turns expressions into constants. Each method raises `ConstantError`."""

    def __init__(self) -> None:
        self._translator, self._zone = MySQLTranslator(only_utf8=True), ""
        self.translation = lru_cache(256)(self._translation)
        self._stable = lru_cache(256)(self._run)

    def close(self) -> None:
        """Frees the database."""
        if "_connection" in vars(self):
            self._connection.close()

    def constant(self, expression: str, type_name: str, zone: str) -> bytes:
        """Returns the value for a column of this type, in MySQL's syntax."""
        sql = self.translation(expression, type_name)[0]
        try:
            return (self._run if _VOLATILE.search(sql) else self._stable)(sql, zone)
        except Error as error:
            raise ConstantError(f"cannot compute {expression[:60]}: {error.message}") from error

    def _translation(self, expression: str, type_name: str) -> tuple[str, set[str]]:
        """Returns the SQL, and how its value can differ from that in MySQL."""
        differences = self._translator.collect_differences()
        try:
            sql = self._translator.value(expression, Relation(Name(None, ""), {}), type_name)
        except UntranslatableError as error:
            raise ConstantError(f"cannot compute {expression[:60]}: {error}") from error
        if re.search(r"(?i)\(\s*SELECT\b", re.sub("'[^']*'", "", sql)):
            raise ConstantError(f"cannot compute {expression[:60]}: it has a subquery")
        if _CLOCK.search(sql):
            differences.add(READS_CLOCK)
        return sql, differences

    @cached_property
    def _connection(self) -> exdbsql.Connection:
        return exdbsql.connect()

    def _run(self, sql: str, zone: str) -> bytes:
        if zone != self._zone:
            self._connection.execute(f"SET TIME ZONE {'INTERVAL ' * zone.startswith(('+', '-'))}{literal(zone)}")
            self._zone = zone
        value, text = self._connection.execute(f"SELECT v, CAST(v AS text) FROM (SELECT {sql}) s (v)").fetchall()[0]
        match value:
            case None:
                return b"NULL"
            case bytes():
                return b"x'%b'" % value.hex().encode()
            case int() | float() | Decimal():
                return format(
                    Decimal(repr(value).removesuffix(".0") if isinstance(value, float) else value), "f"
                ).encode()
            case datetime() if value.tzinfo:
                text = re.sub(r"[-+][\d:]+$", "", text)
        return b"_utf8'%b'" % str(text).replace("\\", "\\\\").replace("'", "''").encode()
