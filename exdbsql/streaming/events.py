"""Reads the logical messages and the transient rows of a commit (:mod:`exdbsql.engine.txn.system.stream_events`)."""

import logging
from collections import Counter
from collections.abc import Callable, Iterator
from functools import cached_property
from typing import Any

from exdbsql.engine.history.records import Commit
from exdbsql.engine.mvcc.tables.table import shape_of
from exdbsql.engine.txn.system.slots import Slot
from exdbsql.engine.txn.system.stream_events import find_table
from exdbsql.schema.credentials.keyring import decrypt
from exdbsql.schema.dictionary_wire import dictionary_from_wire
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import EVENTS, NODE_EVENTS
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.codec import pack, unpack, unpack_tuples
from exdbsql.streaming.changes import Constraints, Event, LogicalMessage, TransientRows

log = logging.getLogger("exdbsql.engine")


class CommitEvents:
    """The events that a slot gets of a commit. Each iteration reads them again, so that they need not fit in memory.

    Args:
        dictionary: the definitions after the commit.
        constraints_of: returns None for a table that the slot does not follow.
    """

    def __init__(
        self,
        commit: Commit,
        slot: Slot,
        dictionary: Dictionary,
        constraints_of: Callable[[Table, Dictionary], Constraints | None],
    ) -> None:
        self._commit, self._slot, self._dictionary, self._constraints_of = commit, slot, dictionary, constraints_of
        self._table = NODE_EVENTS if slot.run else EVENTS

    def __bool__(self) -> bool:
        return any(one[0] == self._table.id for one in self._commit.tables)

    def __iter__(self) -> Iterator[Event]:
        alterations = Counter[Any]()
        for event in map(unpack_tuples, self._read()):
            match event:
                case "definitions", names, _:
                    alterations.update(names)
                case "message", place, database, prefix, data if database == self._slot.database:
                    yield LogicalMessage(place or 0, place is not None, prefix, data)
                case "rows", place, name, shape, keys, rows:
                    dictionary = [*self._earlier.get(name, ()), self._dictionary][alterations[name]]
                    if (constraints := self._constraints(dictionary, name, shape)) is not None:
                        yield TransientRows(place, constraints, keys, rows)

    def _read(self) -> Iterator[bytes]:
        for part in self._commit.parts():
            for _, data in filter(None, part.rows) if part.table_id == self._table.id else ():
                yield decrypt(self._commit.event_key, data) if self._table is EVENTS else data

    @cached_property
    def _earlier(self) -> dict[int | str, list[Dictionary]]:
        """By table, the definitions that the transaction's DDL has replaced."""
        earlier: dict[int | str, list[Dictionary]] = {}
        kind = pack("definitions")
        for _, names, wire in (unpack(data) for data in self._read() if data.startswith(kind, 1)):
            dictionary = dictionary_from_wire(self._dictionary.new, wire)
            for name in names:
                earlier.setdefault(name, []).append(dictionary)
        return earlier

    def _constraints(self, dictionary: Dictionary, name: int | str, shape: str) -> Constraints | None:
        """In a cluster, other DDL can alter a node-local table while a commit waits for its log entry."""
        table, may_be_altered = find_table(dictionary, name), self._slot.run and self._slot.cluster != "0"
        if table is None or (may_be_altered and shape_of(table) != shape):
            log.warning("the change stream omits transient rows of table %s, which changed during their commit", name)
            return None
        return self._constraints_of(table, dictionary)
