"""The last known version vectors of the other nodes, from which the unshipped rows are counted.

They serve for monitoring and for DROP TABLE: every exchange asks for current vectors. A node announces its vectors after it has
applied rows. It asks for those of the others only while somebody reads the counts.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.exchange.replies import ReplyHost
from exdbsql.cluster.state_machine import DistributedTables, Vector
from exdbsql.schema.distribution.knowledge import Knowledge

SURVEY: Final = "survey-"
"""The prefix of operation names that only carry vectors."""

SURVEY_TICKS: Final = 10
"""A survey waits this many ticks for answers. Unattended surveys are at least as far apart."""


class PeerVectors:
    """Collects and announces vectors in the listener thread.

    Attributes:
        known: the vectors by (table id, node id). The dict is replaced and never modified, so any thread may read it.
        announced: like `known`, but only those whose sender has confirmed the table's id, so a rename cannot mislead.
        is_wanted: set by any thread to request a survey.
        partners: the nodes with which this one has exchanged rows since its last announcement.
    """

    def __init__(self, store: DistributedTables, host: ReplyHost) -> None:
        self.known: dict[tuple[int, int], Vector] = {}
        self.announced: dict[tuple[int, int], Vector] = {}
        self.is_wanted = False
        self.partners: set[int] = set()
        self._store = store
        self._host = host
        self._surveys: dict[str, tuple[set[int], int, Callable[[object], None]]] = {}
        self._ticks = self._count = self._next_survey = 0

    def learn(self, node_id: int, vectors: Mapping[str, Vector], its_ids: object = None) -> None:
        """Record a node's vectors. An announcement has `its_ids`, the id of each table in the same order."""
        ids = self._store.distributed_tables()
        current = set(ids.values())
        known = {key: vector for key, vector in self.known.items() if key[0] in current}
        self.known = known | {(ids[table], node_id): vector for table, vector in vectors.items() if table in ids}
        if isinstance(its_ids, list | tuple) and len(its_ids) == len(vectors):
            pairs = zip(its_ids, vectors.values(), strict=True)
            announced = self.announced | {(one, node_id): vector for one, vector in pairs if isinstance(one, int)}
            self.announced = {key: vector for key, vector in announced.items() if key[0] in current}

    def survey(self, nodes: Iterable[int], done: Callable[[object], None]) -> None:
        """Ask for the vectors of `nodes`. Call `done` when all have answered or the time is over."""
        self._count += 1
        self.is_wanted, self._next_survey = False, self._ticks + SURVEY_TICKS
        name, tables = f"{SURVEY}{self._count}", list(self._store.distributed_tables())
        request = frames.frame(frames.ASK_VECTORS, name, tables)
        asked = {node for node in nodes if tables and self._host.send_bulk(node, request)}
        if asked:
            self._surveys[name] = asked, self._next_survey, done
        else:
            done(None)

    def answered(self, node_id: int, name: str) -> None:
        """Note a reply, if it belongs to a survey."""
        if name in self._surveys:
            asked = self._surveys[name][0]
            asked.discard(node_id)
            if not asked:
                self._end(name)

    def send(self, node_id: int, name: str = SURVEY) -> None:
        """Send the vectors of all tables."""
        ids = self._store.distributed_tables()
        vectors = self._store.vectors(list(ids))
        self._host.send_bulk(
            node_id, frames.frame(frames.VECTORS, name, frames.vectors_to_wire(vectors), None, [*ids.values()])
        )

    def tick(self, connected: list[int], sites: Collection[int]) -> None:
        """Send what is due and end overdue surveys. Called ten times a second. A site hears only of its own exchanges."""
        self._ticks += 1
        for name, (_, deadline, _) in list(self._surveys.items()):
            if deadline <= self._ticks:
                self._end(name)
        if self.is_wanted and self._next_survey <= self._ticks:
            self.survey(connected, lambda result: None)
        if self.partners:
            partners, self.partners = self.partners, set()
            for node in connected:
                if node in partners or node not in sites:
                    self.send(node)

    def close(self) -> None:
        """End all surveys."""
        for name in list(self._surveys):
            self._end(name)

    def _end(self, name: str) -> None:
        self._surveys.pop(name)[2](None)

    def unshipped(self, nodes: Iterable[int]) -> dict[tuple[str, int], int]:
        """Count the changed rows that each node is not known to have, by (table, node id). Any thread may call."""
        known, tables = self.known, self._store.distributed_tables()
        return {
            (table, node): self._store.count_unknown_to(table, offered(known.get((table_id, node), {})))
            for node in nodes
            for table, table_id in tables.items()
        }


def offered(vector: Vector) -> Knowledge:
    """Return the changes that a node has received, or that one of its row filters has excluded."""
    knowledge = Knowledge.of(vector)
    return replace(knowledge, gaps=knowledge.gaps - knowledge.offered) if knowledge.gaps else knowledge
