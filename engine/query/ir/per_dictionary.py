"""Lets a plan read the whole dictionary as data, so that DDL does not outdate it.

An entry of `Call.names` may be a `PerDictionary`. Generated code takes its value once, at the start of a run, for the
dictionary that the session sees then.
"""

from collections.abc import Callable
from typing import Any

from exdbsql.engine.query.ir.expressions import Call
from exdbsql.engine.query.ir.plan import walk
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.values import object_names


class PerDictionary[T]:
    """A value that is made from a dictionary. The latest one is kept until `release`."""

    def __init__(self, make: Callable[[Dictionary], T], dictionary: Dictionary) -> None:
        self._make, self._planned = make, dictionary
        self._latest: tuple[Dictionary, T] | None = dictionary, make(dictionary)

    def at(self, dictionary: Dictionary | None) -> T:
        """The value for a dictionary. An estimate passes None, and accepts an outdated value."""
        latest = self._latest
        if latest is None or (dictionary is not latest[0] and dictionary is not None):
            wanted = self._planned if dictionary is None else dictionary
            latest = self._latest = wanted, self._make(wanted)
        return latest[1]

    def release(self) -> None:
        """Free the value, which may hold the rows of a catalog."""
        self._latest = None


def visible_dictionary(transaction: Any) -> Dictionary | None:
    """The dictionary of the running session, or else that of a transaction."""
    source: Any = object_names.current.get()
    found: Dictionary | None = source().names.dictionary if source else transaction and transaction.dictionary
    return found


def reads_dictionary(value: Any) -> bool:
    """Whether a plan or an expression has a `PerDictionary`."""
    return any(type(one) is PerDictionary for part in walk(value) if type(part) is Call for _, one in part.names)
