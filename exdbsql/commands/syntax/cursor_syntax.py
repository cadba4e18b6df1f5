"""Parses DECLARE, FETCH, MOVE and CLOSE."""

from __future__ import annotations

from dataclasses import field
from typing import Final

from exdbsql.commands.statement import Control, Independent
from exdbsql.common.result import Parameters
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.utility_reader import UtilityReader

ALL: Final = 2**62


@lazy_dataclass(frozen=True)
class Declare(Control):
    """DECLARE name CURSOR FOR query. `text` is the whole statement. `scroll` is None without that option."""

    name: str
    query: str
    scroll: bool | None
    hold: bool
    is_binary: bool
    text: str
    parameters: Parameters = field(default=None, repr=False)


@lazy_dataclass(frozen=True)
class Fetch(Control):
    """FETCH, or MOVE where `rows` is False.

    Attributes:
        how: "forward" and "backward" by a count, "absolute" and "relative" to a position.
    """

    name: str
    how: str
    count: int
    rows: bool = True


@lazy_dataclass(frozen=True)
class Close(Independent):
    """CLOSE name; None is ALL."""

    name: str | None


def read_declare(reader: UtilityReader) -> Declare:
    """What follows DECLARE."""
    name = reader.name("the name of a cursor")
    options = set()
    while not reader.accept("cursor"):
        if reader.accept("no", "scroll"):
            options.add("no scroll")
        elif option := reader.accept_one_of("binary", "scroll", "insensitive", "asensitive"):
            options.add(option)
        else:
            raise reader.error(expected="CURSOR")
    for one, other in (("scroll", "no scroll"), ("asensitive", "insensitive")):
        if {one, other} <= options:
            raise ProgrammingError(
                f"cannot specify both {one.upper()} and {other.upper()}", sqlstate=states.INVALID_CURSOR_DEFINITION
            )
    hold = reader.accept("with", "hold")
    if not hold:
        reader.accept("without", "hold")
    reader.expect("for")
    query = reader.rest("a query")
    scroll = "scroll" in options if options & {"scroll", "no scroll"} else None
    return Declare(name, query, scroll, hold, "binary" in options, reader.text)


def read_fetch(reader: UtilityReader, *, rows: bool = True) -> Fetch:
    """What follows FETCH, or MOVE if `rows` is False."""
    how, count = _direction(reader)
    reader.accept_one_of("from", "in")
    return Fetch(reader.name("the name of a cursor"), how, count, rows)


def read_close(reader: UtilityReader) -> Close:
    """What follows CLOSE."""
    return Close(None) if reader.accept("all") else Close(reader.name("the name of a cursor or ALL"))


_PLACES: Final = {
    "next": ("forward", 1),
    "prior": ("backward", 1),
    "first": ("absolute", 1),
    "last": ("absolute", -1),
    "all": ("forward", ALL),
}


def _direction(reader: UtilityReader) -> tuple[str, int]:
    if reader.peek() in (END, ";"):  # FETCH name
        return "forward", 1
    if place := reader.accept_one_of(*_PLACES):
        return _PLACES[place]
    if kind := reader.accept_one_of("absolute", "relative"):
        return kind, reader.integer("a number")
    if kind := reader.accept_one_of("forward", "backward"):
        if reader.accept("all"):
            return kind, ALL
        return turned(kind, reader.integer("a number")) if reader.next_is_number() else (kind, 1)
    if reader.next_is_number():
        return turned("forward", reader.integer("a number"))
    return "forward", 1


def turned(how: str, count: int) -> tuple[str, int]:
    """The direction and count of FORWARD or BACKWARD, with a count that is not negative."""
    if count >= 0:
        return how, count
    return ("backward" if how == "forward" else "forward"), -count
