"""Row factories: tuples (default), dicts, named tuples or custom objects.

As in psycopg 3, a factory is called once per result. It receives the column names and returns a function that converts
each tuple. `tuple_row` uses the plain cursor and has no overhead.

`Connection.row_factory` applies to new cursors. ``con.cursor(row_factory=...)`` overrides it.
"""

from collections import namedtuple
from collections.abc import Callable, Sequence
from functools import lru_cache
from keyword import iskeyword
from typing import Any
from unicodedata import normalize

from exdbsql.common.result import Row

RowMaker = Callable[[Row], Any]
"""Makes what `fetchone` gives from the tuple of a row's values. It must not give None, which means "no more rows"."""

RowFactory = Callable[[Sequence[str]], RowMaker]
"""Gives, for the names of a result's columns, the maker of its rows."""


def tuple_row(names: Sequence[str]) -> RowMaker:
    """Return rows as tuples. This is the default."""
    return tuple


def dict_row(names: Sequence[str]) -> RowMaker:
    """Return rows as dicts. If columns share a name, the last one is used."""
    wanted = tuple(names)
    return lambda row: dict(zip(wanted, row, strict=True))


def namedtuple_row(names: Sequence[str]) -> RowMaker:
    """Return rows as named tuples. An invalid or duplicate name becomes ``_`` followed by its position."""
    make: RowMaker = _row_class(tuple(names))._make
    return make


@lru_cache(maxsize=256)
def _row_class(names: tuple[str, ...]) -> Any:
    # namedtuple compiles the names. Python compares identifiers in NFKC form, but namedtuple checks them as written.
    normal = [normalize("NFKC", name) for name in names]
    fields = ["" if iskeyword(form) or form in normal[:i] else names[i] for i, form in enumerate(normal)]
    return namedtuple("Row", fields, rename=True)  # the names come with the result
