"""What the voters tell each other about their copies of a database, outside the log."""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

import msgpack

from exdbsql.cluster.exchange import frames
from exdbsql.engine.database import Database as Engine
from exdbsql.replication.homes.gate import HomeGate
from exdbsql.replication.peers.peer_sessions import PeerSessions
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.errors import Error
from exdbsql.schema.model.homes import home_tables

REQUEST: Final = "home state"


class VoterState(NamedTuple):
    """One voter's answer.

    Attributes:
        version: that of the entry which it has applied, or None.
        is_quiet: see `HomeGate.is_quiet`. It was read after the entry.
        packed_vectors: the knowledge of its tables.
        entries: the name of each table with a quarantine, its number of entries, and the edges of their dots.
        copied_at: the Unix time at which it last had all rows of a home, or None.
        failure: why it could not gather all rows in its last move, or "".
    """

    version: int | None
    is_quiet: bool
    packed_vectors: bytes
    entries: tuple[tuple[str, int, tuple[tuple[int, tuple[int, ...]], ...]], ...]
    copied_at: float | None
    failure: str

    def vectors(self) -> dict[str, Knowledge]:
        """The knowledge by table."""
        return frames.vectors_from_wire(msgpack.unpackb(self.packed_vectors, strict_map_key=False))

    def quarantined(self) -> dict[str, DotSet]:
        """The dots of the entries by table."""
        return {table: DotSet(dict(edges)) for table, _, edges in self.entries}

    def has_judged(self, changes: Mapping[str, DotSet]) -> bool:
        """Whether it has received or quarantined all these changes."""
        vectors, held = self.vectors(), self.quarantined()
        return all(
            table in vectors and dots <= vectors[table].received | held.get(table, DotSet())
            for table, dots in changes.items()
        )


class VoterStates:
    """Asks and answers.

    Attributes:
        copied_at, failures: by database, the values of this node's answers.
    """

    def __init__(self, engine: Engine, gate: HomeGate, peers: PeerSessions) -> None:
        self.copied_at: dict[str, float] = {}
        self.failures: dict[str, str] = {}
        self._engine, self._gate, self._peers = engine, gate, peers

    def answering(self) -> set[int]:
        """The voters that are connected and not silent, including this node if it is one."""
        return {*self._peers.answering_voters(), *self._gate.voters() & {self._gate.node_id}}

    def answer(self, database: str) -> tuple[Any, ...]:
        """The fields of this node's state. It runs in the listener."""
        home, is_quiet = self._gate.home_of(database), self._gate.is_quiet(database)
        tables = home_tables(self._engine.dictionary, database)
        vectors = msgpack.packb(frames.vectors_to_wire(self._engine.exchange.vectors(tables)))
        entries = []
        with self._engine.commit_lock:
            for store in filter(None, map(self._engine.tables.get, tables)):
                if store.distributed and (count := (held := store.distributed.conflicts.quarantine).counts().total()):
                    entries.append((store.name, count, tuple(held.dots.edges.items())))
        outcomes = self.copied_at.get(database), self.failures.get(database, "")
        return home and home.version, is_quiet, vectors, tuple(entries), *outcomes

    def of(self, voter: int, database: str, check: Callable[[], None]) -> VoterState:
        """Ask a voter, which may be this node. Raises ClusterError if it does not answer. `check` can end the wait."""
        if voter == self._gate.node_id:
            return VoterState(*self.answer(database))
        if isinstance(reply := self._peers.ask([voter], REQUEST, (database,), check)[voter], Error):
            raise reply
        return VoterState(*reply)

    def of_all(self, database: str, check: Callable[[], None]) -> dict[int, VoterState]:
        """The states of the voters that answer in time."""
        replies = self._peers.ask(self._peers.answering_voters(), REQUEST, (database,), check)
        if self._gate.node_id in self._gate.voters():
            replies[self._gate.node_id] = self.answer(database)
        return {voter: VoterState(*one) for voter, one in sorted(replies.items()) if not isinstance(one, Error)}
