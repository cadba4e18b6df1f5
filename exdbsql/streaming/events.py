"""Reads the logical messages and the transient rows of a commit (:mod:`exdbsql.engine.txn.stream_events`)."""

import logging
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from exdbsql.engine.history.records import Commit
from exdbsql.engine.mvcc.tables.table import shape_of
from exdbsql.engine.txn.stream_events import find_table
from exdbsql.schema.credentials.keyring import decrypt
from exdbsql.schema.dictionary_wire import dictionary_from_wire
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.system_tables import EVENTS, NODE_EVENTS
from exdbsql.schema.model.table import Table
from exdbsql.schema.types.codec import pack, unpack, unpack_tuples
from exdbsql.streaming.changes import Constraints, Transient

log = logging.getLogger("exdbsql.engine")


class LogicalMessage(NamedTuple):
    """`after_keys` counts the keys that its transaction had written. It is None unless the message is transactional."""

    after_keys: int | None
    prefix: str
    data: bytes


class CommitEvents:
    """The events for a slot of the node, or else of the cluster. Each method reads them again, in bounded memory.

    Args:
        dictionary: the definitions after the commit.
        constraints_of: returns None for a table that the slot does not follow.
    """

    def __init__(
        self,
        commit: Commit,
        dictionary: Dictionary,
        constraints_of: Callable[[Table, Dictionary], Constraints | None],
        *,
        of_node: bool,
    ) -> None:
        self._commit, self._dictionary, self._constraints_of = commit, dictionary, constraints_of
        self._table = NODE_EVENTS if of_node else EVENTS
        self.exist = any(one[0] == self._table.id for one in commit.tables)

    def _read(self, *kinds: str) -> Iterator[bytes]:
        heads = tuple(map(pack, kinds))
        for part in self._commit.parts() if self.exist else ():
            for _, stored in filter(None, part.rows) if part.table_id == self._table.id else ():
                data = decrypt(self._commit.event_key, stored) if self._table is EVENTS else stored
                if data.startswith(heads, 1):
                    yield data

    def messages(self, database: str) -> Iterator[LogicalMessage]:
        """Yield the messages of a database in their order."""
        return (LogicalMessage(*one[2:]) for one in map(unpack, self._read("message")) if one[1] == database)

    def transient_rows(self) -> Iterator[Transient]:
        """Yield the transient rows in the order of their deletion, with the definitions that they had then."""
        earlier: dict[Any, list[Dictionary]] = {}
        for _, names, wire in map(unpack, self._read("definitions")) if self._commit.ddl else ():
            dictionary = dictionary_from_wire(self._dictionary.new, wire)
            for name in names:
                earlier.setdefault(name, []).append(dictionary)
        alterations = Counter[Any]()
        for kind, name, *rest in map(unpack_tuples, self._read("rows", "definitions")):
            if kind == "definitions":
                alterations.update(name)
                continue
            shape, keys, rows = rest
            dictionary = [*earlier.get(name, ()), self._dictionary][alterations[name]]
            table = find_table(dictionary, name)
            # Certification does not cover the node-local rows of an entry, so other DDL may have come first.
            if table is None or (self._commit.is_entry and self._table is NODE_EVENTS and shape_of(table) != shape):
                log.warning(
                    "the change stream omits transient rows of table %s, which changed during their commit", name
                )
            elif (constraints := self._constraints_of(table, dictionary)) is not None:
                yield constraints, keys, rows
