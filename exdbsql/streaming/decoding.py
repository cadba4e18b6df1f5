"""Turns the commits after a position into the messages of a slot's format.

The commit at position n ends at the LSN ``n << LSN_SHIFT``, and its other messages have lower ones. Consumers
acknowledge the LSN of any message, and some add 1. Only the end of a commit therefore confirms it.
"""

from collections.abc import Iterator
from typing import Any, Final

from exdbsql.engine.history.reader import HistoryGapError
from exdbsql.engine.history.records import LSN_SHIFT, Commit
from exdbsql.engine.query.binder.system.system_relations import new_source
from exdbsql.engine.txn.system.slots import Slot
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.table import REPLICATED
from exdbsql.session.session import Session
from exdbsql.streaming.changes import ordered
from exdbsql.streaming.pgoutput import Pgoutput
from exdbsql.streaming.plugin import Header, Options, Plugin
from exdbsql.streaming.wal2json import Wal2json

PLUGINS: Final[dict[str, type[Plugin[Any]]]] = {"pgoutput": Pgoutput, "wal2json": Wal2json}

Message = tuple[int, int, bytes]
"""An LSN, a transaction ID and the data."""

_FIRST_XID: Final = 3
CHECKED_BYTES: Final = 2**20
"""The node's memory is checked each time that a result has grown by so much."""


def unreadable(
    slot: Slot, detail: str, hint: str = "Drop the slot, create it again, and copy the tables."
) -> OperationalError:
    """The error for a slot whose changes are not available."""
    message = f'cannot read from logical replication slot "{slot.name}"'
    return OperationalError(message, sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE, detail=detail, hint=hint)


class Decoder:
    """Reads one slot.

    Attributes:
        position: all messages through it have been returned.
        last_commit: the position of the last commit among those, even if it had no message.
    """

    def __init__(self, session: Session, slot: Slot, after: int, options: Options, encoding: str) -> None:
        self.plugin = PLUGINS[slot.plugin](session, options, encoding)
        options.refuse_rest()
        self.position = self.last_commit = after
        self._session, self._slot, self._reader = session, slot, slot.reader(session.engine, after)
        self._use(session.engine.dictionary)

    def _use(self, dictionary: Dictionary) -> None:
        if self._slot.database and self._slot.database not in dictionary.databases:
            raise unreadable(self._slot, "Its database was dropped or renamed.")
        self._source = new_source(Names(dictionary, self._session.path))
        self._relations: dict[int, Any] = {}

    def messages(self, through: float) -> Iterator[Message | None]:
        """Those of the readable commits through a position. None follows each commit, and lets a long one pause."""
        engine = self._session.engine
        applied, recorded = engine.applied_position, engine.history.place.position.entry  # in this order
        try:
            for commit, dictionary in self._reader.read():
                if (position := self._slot.number_of(commit.position)) > through:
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

    def _relation(self, table_id: int) -> Any:
        if table_id not in self._relations:
            slot, table, relation = self._slot, self._source.dictionary.table_by_id(table_id), None
            if table is not None and split_name(table.name)[0] == slot.database:
                is_followed = slot.cluster == "0" or (table.kind is REPLICATED) != bool(slot.run)
                relation = self.plugin.relation(table, self._source) if is_followed else None
            self._relations[table_id] = relation
        return self._relations[table_id]

    def _transaction(self, commit: Commit, position: int) -> Iterator[Message | None]:
        tables = {one[0]: relation for one in commit.tables if (relation := self._relation(one[0]))}
        emptied = list(filter(None, map(self._relation, commit.emptied)))
        if not (tables or emptied):
            return
        plugin, end, first = self.plugin, position << LSN_SHIFT, (position - 1 << LSN_SHIFT) + 2
        xid = _FIRST_XID + position % (2**32 - _FIRST_XID)
        header, has_begun, joined = Header(xid, first, end - 1, end, commit.time_us), False, bytearray()
        for data in plugin.changes(header, emptied, ordered(commit, tables, self._session.engine.disk)):
            if data and plugin.joins_messages:
                joined += data
                if len(joined) % CHECKED_BYTES < len(data) < len(joined):
                    self._session.check_room(3 * len(joined))
            elif data:
                if not has_begun and (begin := plugin.begin(header)):
                    yield first, xid, begin
                has_begun = True
                yield first, xid, data
                continue
            yield None
        self.position = self.last_commit = position
        if joined:
            yield end, xid, b"".join((plugin.begin(header), joined, plugin.commit(header)))
        elif has_begun and (data := plugin.commit(header)):
            yield end, xid, data
