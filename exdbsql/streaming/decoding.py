"""Turns the commits after a stream position (:mod:`exdbsql.engine.history.weights`) into the messages of a slot's format.

The commit at position n ends at the LSN ``n << LSN_SHIFT``, and its other messages have lower ones. Consumers
acknowledge the LSN of any message, and some add 1. Only the end of a commit therefore confirms it.

A consumer may skip the changes through the last LSN that it has seen, also on another node. The LSN of a change
therefore depends only on its commit. The changes that a publication or an option omits are numbered too.
"""

import logging
from collections import Counter
from collections.abc import Callable, Iterator
from functools import cached_property
from itertools import count, repeat
from typing import Any, Final

from exdbsql.engine.history.reader import HistoryGapError
from exdbsql.engine.history.records import Commit
from exdbsql.engine.history.weights import LSN_SHIFT
from exdbsql.engine.mvcc.tables.table import shape_of
from exdbsql.engine.query.binder.system.system_relations import new_source
from exdbsql.engine.txn.system.slots import Slot
from exdbsql.engine.txn.system.stream_events import find_table
from exdbsql.schema import sqlstate
from exdbsql.schema.credentials.keyring import decrypt
from exdbsql.schema.dictionary_wire import dictionary_from_wire
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.system_tables import EVENTS, NODE_EVENTS
from exdbsql.schema.model.objects.table import REPLICATED, Table, TableKind
from exdbsql.schema.model.published import is_publishable
from exdbsql.schema.types.codec import pack, unpack, unpack_tuples
from exdbsql.session.session import Session
from exdbsql.streaming.changes import Constraints, Event, LogicalMessage, TransientRows, ordered
from exdbsql.streaming.pgoutput import Pgoutput
from exdbsql.streaming.plugin import Header, Options, Plugin
from exdbsql.streaming.wal2json import Wal2json

PLUGINS: Final[dict[str, type[Plugin[Any]]]] = {"pgoutput": Pgoutput, "wal2json": Wal2json}

Message = tuple[int, int, bytes]
"""An LSN, a transaction ID and the data."""

_FIRST_XID: Final = 3
CHECKED_BYTES: Final = 2**20
"""The node's memory is checked each time that a result has grown by so much."""

log = logging.getLogger("exdbsql.engine")


def unreadable(
    slot: Slot, detail: str, hint: str = "Drop the slot, create it again, and copy the tables."
) -> OperationalError:
    """The error for a slot whose changes are not available."""
    message = f'cannot read from logical replication slot "{slot.name}"'
    return OperationalError(message, sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE, detail=detail, hint=hint)


class Decoder:
    """Reads one slot, from its confirmed position or from a later LSN `start`.

    Attributes:
        position: all messages through it have been returned.
        last_commit: the position of the last commit among those, even if it had no message.
    """

    def __init__(self, session: Session, slot: Slot, options: Options, encoding: str, start: int = 0) -> None:
        self.plugin = PLUGINS[slot.plugin](session, options, encoding)
        options.refuse_rest()
        for table in () if slot.run else self.plugin.listed_tables():
            if table.kind is not TableKind.REPLICATED:
                raise unreadable(
                    slot,
                    f'It follows the cluster, so it lacks the changes of {table.kind.value} table "{bare_name(table.name)}".',
                    "Move the table to another publication, and read that from a slot with replication_slot_scope = node.",
                )
        self.position = self.last_commit = max(start >> LSN_SHIFT, slot.confirmed)
        self._session, self._slot, self._reader = session, slot, slot.reader(session.engine, self.position)
        self._start = start
        self._use(session.engine.dictionary)

    def _use(self, dictionary: Dictionary) -> None:
        if self._slot.database and self._slot.database not in dictionary.databases:
            raise unreadable(self._slot, "Its database was dropped or renamed.")
        self._source = new_source(Names(dictionary, self._session.path))
        self._tables: dict[int, Constraints | None] = {}

    def messages(self, through: float) -> Iterator[Message | None]:
        """Those of the readable commits through a position. None follows each commit, and lets a long one pause."""
        history = self._session.engine.history
        applied, recorded = history.applied(), history.place.stream_position(of_node=False)  # in this order
        try:
            for commit, dictionary in self._reader.read():
                if (position := self._reader.reached) > through:
                    return
                if dictionary is not self._source.dictionary:
                    self._use(dictionary)
                yield from self._transaction(commit, position)
                self.position = self.last_commit = position
                yield None
        except HistoryGapError:
            hint = "Try again, or on another node. If pg_replication_slots shows the slot as lost, create it again."
            raise unreadable(self._slot, "This node lacks the history that the slot needs.", hint) from None
        if not self._slot.run and self._reader.reached >= recorded:  # The later entries are not commits.
            self.position = max(self.position, int(min(applied, through)))

    def _table(self, table_id: int) -> Constraints | None:
        if table_id not in self._tables:
            table = self._source.dictionary.table_by_id(table_id)
            self._tables[table_id] = None if table is None else self._followed(table, self._source.dictionary)
        return self._tables[table_id]

    def _table_in(self, table: Table, dictionary: Dictionary) -> Constraints | None:
        return self._table(table.id) if dictionary is self._source.dictionary else self._followed(table, dictionary)

    def _followed(self, table: Table, dictionary: Dictionary) -> Constraints | None:
        """Return the plugin's relation, or only the constraints of a table that the slot follows and the plugin omits."""
        slot, source = self._slot, self._source
        if not is_publishable(table) or split_name(table.name)[0] != slot.database:
            return None
        if slot.cluster != "0" and (table.kind is REPLICATED) == bool(slot.run):
            return None
        if dictionary is not source.dictionary:
            source = new_source(Names(dictionary, self._session.path))
        return self.plugin.relation(table, source) or Constraints(table, dictionary)

    def _lsns(self, commit: Commit, position: int) -> Iterator[int]:
        """The LSNs of the start of a transaction and of its changes."""
        of_cluster, of_node = commit.own_weights
        if (weight := of_node if self._slot.run else of_cluster) is not None:
            return count((position - weight - 1 << LSN_SHIFT) + 2)
        # Without a weight they share one. A consumer that resumes there gets another, so that it skips nothing.
        first = (position - 1 << LSN_SHIFT) + 2
        return repeat(self._start + 1 if first <= self._start < (position << LSN_SHIFT) - 3 else first)

    def _transaction(self, commit: Commit, position: int) -> Iterator[Message | None]:
        plugin, end, lsns = self.plugin, position << LSN_SHIFT, self._lsns(commit, position)
        xid, first = _FIRST_XID + position % (2**32 - _FIRST_XID), next(lsns)
        header, has_begun, joined = Header(xid, end - 1, end, commit.time_us), False, bytearray()
        for lsn, data in self._changes(commit, header, lsns):
            if not data:
                yield None
            elif lsn == end:  # a message outside any transaction
                self.position = self.last_commit = position
                yield end, 0, data
            elif plugin.joins_messages:
                joined += data
                if len(joined) % CHECKED_BYTES < len(data) < len(joined):
                    self._session.check_room(3 * len(joined))
                yield None
            else:
                if not has_begun and (begin := plugin.begin(header)):
                    yield first, xid, begin
                has_begun = True
                yield lsn, xid, data
        self.position = self.last_commit = position
        if joined:
            yield end, xid, b"".join((plugin.begin(header), joined, plugin.commit(header)))
        elif has_begun and (data := plugin.commit(header)):
            yield end, xid, data

    def _changes(self, commit: Commit, header: Header, lsns: Iterator[int]) -> Iterator[tuple[int, bytes]]:
        """Number and encode the truncations, rows and logical messages. Empty bytes let long work pause."""
        plugin, tables = self.plugin, {one[0]: table for one in commit.tables if (table := self._table(one[0]))}
        if commit.emptied:
            emptied = [(next(lsns), table) for table in filter(None, map(self._table, commit.emptied))]
            yield from plugin.truncations(header, [one for one in emptied if one[1].is_sent])
        events = CommitEvents(commit, self._slot, self._source.dictionary, self._table_in) or ()
        if not (events or any(table.is_sent for table in tables.values())):
            return
        for item in ordered(commit, tables, self._session.engine.disk, events):
            if item is None:
                yield 0, b""
            elif isinstance(item, LogicalMessage):
                within, lsn = (header, next(lsns)) if item.is_transactional else (None, header.end)
                yield lsn, plugin.message(within, lsn, item.prefix, item.data)
            else:
                lsn = next(lsns)
                for data in plugin.change(header, lsn, item) if item[0].is_sent else (b"",):
                    yield lsn, data


class CommitEvents:
    """The events that a slot gets of a commit. Each iteration reads them again, so that they need not fit in memory.

    They are its logical messages and its transient rows (:mod:`exdbsql.engine.txn.system.stream_events`).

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
