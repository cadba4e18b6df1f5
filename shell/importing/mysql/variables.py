"""Follows the SET statements of a dump, which choose its character set, time zone, quoting and keys."""

from typing import Final

from exdbsql.shell.importing.mysql.clauses import Clauses
from exdbsql.shell.importing.mysql.constants import CODECS
from exdbsql.shell.importing.mysql.script import DumpError, not_importable

# A dump saves settings in these variables and restores them: around the whole dump, and around each definition.
SAVED_FOR_DUMP: Final = frozenset({"@old_sql_mode", "@old_character_set_client"})
SAVED_FOR_DEFINITION: Final = "@saved_cs_client"


class Variables:
    """The variables of the session that would load the dump."""

    def __init__(self) -> None:
        self._values: dict[str, str] = {}
        self.unrestored: set[str] = set()

    def assign(self, clauses: Clauses) -> None:
        """Reads what follows SET."""
        for item in clauses.split():
            name = "character_set_client" if item.accept("NAMES", "CHARACTER SET") else _variable(item)
            item.accept("=", ": =")
            self._values[name] = self._value(item)
            if item and name.startswith(("auto_increment_", "insert_id")):  # `_number` refuses an expression.
                self._values[name] += f" {item.rest()}"
            self.unrestored |= {*SAVED_FOR_DUMP, SAVED_FOR_DEFINITION} & {name}

    def _value(self, clauses: Clauses) -> str:
        if function := clauses.accept("IFNULL", "CONCAT"):
            values = [self._value(each) for each in Clauses(clauses.group()).split()]
            return "".join(values if function == "CONCAT" else values[:1])
        if not clauses.peek().startswith("@"):
            return clauses.value()
        self.unrestored.discard(source := _variable(clauses))
        return self._values.get(source, "")

    def next_key(self, last: int) -> int:
        """Returns the key that follows `last`. Raises `DumpError` if the settings make MySQL generate another."""
        forced, self._values["insert_id"] = self._number("insert_id"), ""
        if (forced or self.next_in_series(last)) != last + 1:
            raise not_importable(f"a key generated under SET {'insert_id' if forced else 'auto_increment_increment'}")
        return last + 1

    def next_in_series(self, last: int) -> int:
        """Returns the first key after `last` that auto_increment_increment and auto_increment_offset allow."""
        step, offset = (self._number(f"auto_increment_{each}") or 1 for each in ("increment", "offset"))
        return last + 1 + (offset - last - 1) % step

    def _number(self, name: str) -> int:
        if (value := self._values.get(name, "")).upper() not in ("", "DEFAULT") and not value.isdecimal():
            raise not_importable(f"SET {name} = {value}")
        return int(value) if value.isdecimal() else 0

    def has_mode(self, mode: str) -> bool:
        """Whether a part of sql_mode contains `mode`."""
        return mode in self._values.get("sql_mode", "").upper()

    @property
    def encoding(self) -> str:
        """The codec of the statements."""
        name = self._values.get("character_set_client", "").lower()
        if name not in CODECS:
            raise DumpError(f'character set "{name}" is not supported; dump with --default-character-set=utf8mb4')
        return CODECS[name]

    @property
    def zone(self) -> str:
        """The time zone of timestamps, or "" if the dump names none."""
        zone = self._values.get("time_zone", "")
        return "" if zone.upper() == "SYSTEM" else zone


def _variable(clauses: Clauses) -> str:
    clauses.accept("SESSION", "LOCAL", "@@SESSION .", "@@LOCAL .")
    return clauses.take().lower().removeprefix("@@")
