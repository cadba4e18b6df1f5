"""Chooses the target's names for the objects of a source, and prints them as SQL."""

import re
from collections.abc import Callable, Iterable
from typing import Final

from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES, RESERVED_WORDS, fold
from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.steps import Name, Omission

SYSTEM_COLUMNS: Final = ("ctid", "xmin", "xmax", "cmin", "cmax", "tableoid")
_PLAIN: Final = re.compile(r"[a-z_][a-z0-9_]*")


def quote(name: str) -> str:
    """Returns the name as an identifier, in quotes if it needs them."""
    if _PLAIN.fullmatch(name) and name not in RESERVED_WORDS:
        return name
    return '"' + name.replace('"', '""') + '"'


def quote_all(names: Iterable[str]) -> str:
    """Returns a list of identifiers with commas."""
    return ", ".join(map(quote, names))


def qualified(name: Name) -> str:
    """Returns the name of a relation as SQL."""
    return ".".join(quote(part) for part in name if part is not None)


def literal(text: str) -> str:
    """Returns the text as a string constant."""
    return "'" + text.replace("'", "''") + "'"


class Namespace:
    """Names that must differ: the columns of a table, or the tables, views and indexes of a schema."""

    def __init__(self, *, keep_case: bool, reserved: Iterable[str] = (), clash: Verdict = Finding.TAKEN_NAME) -> None:
        self._fold: Callable[[str], str] = str if keep_case else fold
        self._taken, self._clash = set(reserved), clash
        self.omissions: list[Omission] = []

    def add(self, name: str, subject: str | None = None) -> str:
        """Takes an unused name. With a `subject`, a change other than of case is added to `omissions`."""
        wanted = self._fold(name)
        chosen, number = _shorten(wanted or "unnamed", ""), 1
        while chosen in self._taken:
            number += 1
            chosen = _shorten(wanted or "unnamed", f"_{number}")
        self._taken.add(chosen)
        if subject and chosen != wanted:
            cause = "is too long" if len(wanted.encode()) > MAX_NAME_BYTES else "is taken" if wanted else "is empty"
            verdict = self._clash if number > 1 else Finding.SHORTENED_NAME
            self.omissions.append(Omission(subject, f'renamed to "{chosen}", because its name {cause}', verdict))
        return chosen

    def add_index(self, table: str, name: str) -> str:
        """Takes a name for an index. The table's name is its prefix if `name` is taken."""
        return self.add(f"{table}_{name}" if self._fold(name) in self._taken else name)


def _shorten(name: str, suffix: str) -> str:
    return name.encode()[: MAX_NAME_BYTES - len(suffix)].decode(errors="ignore") + suffix
