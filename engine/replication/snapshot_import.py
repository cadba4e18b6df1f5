"""Reads the chunks of a snapshot (:mod:`.replicated_state`) one at a time, and installs them as one atomic commit.

Missing LOCAL and DISTRIBUTED tables are created, and existing ones keep their rows.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.ddl.column_ids import with_own_column_ids
from exdbsql.engine.ddl.definitions import adopt
from exdbsql.engine.ddl.index_problems import review_tables
from exdbsql.engine.ddl.node_local_rows import node_local_writes
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.replication.received_tables import ReceivedTables
from exdbsql.engine.replication.replicated_state import FORMAT
from exdbsql.engine.txn.certifying.certification import CertificationHistory
from exdbsql.engine.txn.certifying.claims import Claim, claim_from_wire
from exdbsql.engine.txn.certifying.history_summary import HistorySummary
from exdbsql.engine.txn.commits import Changes, PreparedCommit
from exdbsql.engine.txn.sequence_ledger import Ledger, ledger_from_wire
from exdbsql.engine.txn.shared.faults import halting
from exdbsql.engine.txn.system.slots import follow_slots
from exdbsql.schema.dictionary_wire import dictionary_from_wire
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import SYSTEM_TABLES
from exdbsql.schema.types.codec import pack, unpack, unpack_tuples
from exdbsql.schema.types.column_decoding import unpack_chunk

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_HEAD: Final = pack("head")


def is_head(chunk: bytes) -> bool:
    """Whether a chunk begins a snapshot."""
    return chunk.startswith(_HEAD, 1)


class SnapshotImport:
    """A snapshot that is not in force yet. Dropping it leaves the database unchanged.

    Attributes:
        has_begun, is_complete: whether the first and the last chunk have been read.
        position: the snapshot's log position, which is 0 for the initial state.
        dictionary: its definitions.
    """

    dictionary: Dictionary
    _tables: ReceivedTables

    def __init__(self, database: EngineState) -> None:
        self.has_begun = self.is_complete = False
        self.position = 0
        self._database = database
        self._history: list[tuple[int, int, int, list[Key]]] = []
        self._claims: list[Claim] = []
        self._claims_floor = self._weights = 0
        self._summary = HistorySummary()
        self._sequences: dict[int, int] = {}
        self._sequence_versions: list[tuple[int, int, int | None]] = []
        self._ledgers: dict[int, Ledger] = {}

    def add(self, chunk: bytes) -> None:
        """Take the next chunk. Raises ProtocolError if it is invalid."""
        try:
            kind, *parts = unpack_chunk(chunk)
            if self.is_complete or (kind == "head") is self.has_begun:
                raise ProtocolError("the chunks of a snapshot arrived out of order")
            self._read(kind, parts, chunk)
        except (TypeError, ValueError, KeyError, IndexError) as problem:
            raise ProtocolError(f"invalid snapshot: {problem}") from problem

    def _read(self, kind: str, parts: list[Any], chunk: bytes) -> None:
        if kind == "head":
            self._read_head(*unpack(chunk)[1:])
        elif kind == "rows":
            self._tables.add(*parts)
        elif kind == "memory":
            self._read_history(*parts)
        elif kind == "summary":
            self._summary = HistorySummary.from_wire(parts[0])
        elif kind == "weights":
            self._weights = int(parts[0])
        elif kind == "claims":
            _, self._claims_floor, claims = unpack_tuples(chunk)
            self._claims += map(claim_from_wire, claims)
        elif kind == "sequences":
            self._sequences = {int(one): int(upcoming) for one, upcoming in parts[0]}
        elif kind == "sequence versions":
            self._sequence_versions = [(int(one), int(n), gap and int(gap)) for one, n, gap in parts[0]]
        elif kind == "sequence ledgers":
            self._ledgers = {int(one): ledger_from_wire(ledger) for one, ledger in parts[0]}
        elif kind == "end":
            self.is_complete = self._tables.finish() == parts[0]
        else:
            raise ProtocolError(f"unknown chunk {kind!r} in a snapshot")

    def _read_head(self, format_version: int, position: int, dictionary: Any) -> None:
        if format_version != FORMAT:
            raise ProtocolError(f"the snapshot has format {format_version}, this version reads {FORMAT}")
        self.position, self.dictionary = int(position), dictionary_from_wire(self._database.dictionary.new, dictionary)
        self._tables = ReceivedTables(self._database, self.dictionary)
        self.has_begun = True

    def _read_history(self, entries: Iterable[Any]) -> None:
        for position, origin, table_id, keys in entries:
            table = SYSTEM_TABLES.get(table_id) or self.dictionary.table_by_id(table_id)
            if table is None or type(position) is not int or type(origin) is not int:
                raise ProtocolError(
                    f"the snapshot has certification history for a table {table_id!r:.40} that its dictionary lacks"
                )
            self._history.append((position, origin, table_id, list(keys)))

    def require_complete(self) -> None:
        """Raise ProtocolError if chunks or rows are missing."""
        if not self.is_complete:
            raise ProtocolError("the snapshot is incomplete")

    def install(self, committed: Iterable[PreparedCommit] = ()) -> None:
        """Replace the replicated state.

        Args:
            committed: the pending commits whose replicated writes the snapshot includes. Their other writes are
                published with it.

        Raises:
            ProtocolError: the snapshot is incomplete; nothing has changed.
        """
        self.require_complete()
        database = self._database
        with database.commit_lock, halting(database, DiskError):  # `adopt` can refuse before it changes a table.
            dictionary = with_own_column_ids(database.dictionary, self.dictionary)
            adopt(database, dictionary, rows=lambda: self._publish_rows(committed))
            database.ddl_versions.state_replaced_at = database.head[0]
            database.sequences.replace(self._sequences, self._sequence_versions)
            database.sequences.ledgers = self._ledgers
            claims = database.certification.claims
            claims.install(self._claims_floor, self._claims)
            _install_history(database, self._history)
            database.certification.claims = claims
            database.certification.summary = self._summary
            for store in database.tables.values():
                for index in store.functional_indexes:
                    index.created_at = self.position
            review_tables(database)
            follow_slots(database)
        database.pruner.prune()

    def _publish_rows(self, committed: Iterable[PreparedCommit]) -> None:
        pending = [one for one in committed if one.is_open]
        time_us = min((one.time_us for one in pending if one.time_us is not None), default=None)
        self._database.history.log_weights.set(self.position, self._weights)
        with halting(self._database):  # The new tables are in force, and still empty.
            self._tables.publish(_node_local_writes(self._database, pending), self.position, time_us)


def _node_local_writes(database: EngineState, committed: Iterable[PreparedCommit]) -> Changes:
    """What these commits have changed of LOCAL and DISTRIBUTED tables; they are not pending any more."""
    by_store: dict[StoredTable, Any] = {}
    for prepared in committed:
        if prepared.is_open:
            for store, writes in node_local_writes(database, prepared):
                both: list[Any] = [by_store.get(store, {}), writes]
                smaller, larger = sorted(both, key=len)  # their keys are disjoint
                by_store[store] = larger.copy()  # a copy of spilled writes stays on disk
                by_store[store].update(smaller)
            database.close_prepared(prepared)
    return list(by_store.items())


def _install_history(database: EngineState, memory: list[tuple[int, int, int, list[Key]]]) -> None:
    """Make the certification history of this node that of the snapshot."""
    for store in database.stores():
        store.touched = {}
    database.certification = CertificationHistory(rules=database.certification.rules)
    for position, origin, table_id, keys in memory:
        store = database.tables_by_id[table_id]
        if store.key_of is not None and not store.is_on_disk:  # the objects of the rows replace the decoded keys
            keys = [key if (row := store.newest(key)) is None else store.key_of(row) for key in keys]
        store.touched.update(dict.fromkeys(keys, (position, origin)))
        database.certification.note(position, origin, store, keys)
