"""Chooses the newest version of each row of a DISTRIBUTED table from the nodes' answers.

The rules are those of an exchange (R10, version-vector merge). A dot identifies a version. A node whose vector covers
the dot has that version or a later one, which may be a deletion. The condition gives the same result for a version on
every node. Therefore:

1. A version is current if every node that covers its dot has returned it.
2. Of the nodes that return a current version, the first supplies the row.
3. A current version conflicts with a row or tombstone of the same key on another node if neither node covers the
   other's dot. That row may fail the condition, so the other nodes are asked for the key.
4. Two versions do not conflict if both were returned, with identical values. The first answer supplies the row.

After a row filter or an eviction, a node covers only `Knowledge.held`. It can have other versions too, so rule 3 then
compares the two versions as `Causality.supersedes` does.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, reduce
from operator import or_
from typing import Any, Final

import numpy as np

from exdbsql.common.pages import unpack_columns, unpack_page
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.mvcc.dots.origins import is_resolution, node_of
from exdbsql.engine.mvcc.dots.version_vectors import covers
from exdbsql.integrations.dask.segments import Segments
from exdbsql.schema.distribution.dot_set import Dot, DotSet
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.types import codec

_MAX_ROUNDS: Final = 10


@dataclass(frozen=True)
class Page:
    """A row of ``exdb_segment_rows()``."""

    count: int
    keys: bytes
    dots: bytes
    data: bytes


class NodeRows:
    """One node's answer for a key range."""

    def __init__(self, node: int, connection: Connection, answer: Sequence[Any]) -> None:
        self.node = node
        self.connection = connection
        self.packed_vector = answer[0][2]
        self.knowledge = Knowledge.from_wire(codec.unpack(self.packed_vector))
        self.pages = [Page(*row) for row in answer[1:]]
        dots = [list(map(list, unpack_columns(page.dots))) for page in self.pages if page.dots]
        self.origins, self.counters = (np.array([n for page in dots for n in page[at]], np.int64) for at in (0, 1))
        self.twins: set[Any] = set()  # the keys under rule 4
        self.chosen = np.zeros(len(self.origins), bool)  # the result of `newest_rows`

    def covered_by(self, knowledge: Knowledge, part: slice = slice(None)) -> Any:
        """For each row, whether a node with this knowledge covers its dot."""
        origins, counters = self.origins[part], self.counters[part]
        found = np.zeros(len(origins), bool)
        for origin in np.unique(origins).tolist():
            own, edges = origins == origin, np.array(knowledge.held.edges.get(origin, ()), np.int64)
            found[own] = np.searchsorted(edges, counters[own]) % 2 == 1
        return found

    def dot_at(self, position: int) -> Dot:
        """The dot of a row."""
        return int(self.origins[position]), int(self.counters[position])

    def supersedes(self, dot: Dot, other_dot: Dot, excluded: set[Dot]) -> bool:
        """Whether this node's version of a row replaces another. Its filters reject the rows of `excluded`."""
        if dot == other_dot or (dot[0] == other_dot[0] and not is_resolution(dot)):
            return dot[1] >= other_dot[1]
        has_seen = other_dot in self.knowledge.offered and other_dot not in excluded
        is_own_change = node_of(dot[0]) == self.node and not is_resolution(dot)
        return has_seen and (is_own_change or not covers(self.knowledge.evicted, other_dot))

    @cached_property
    def positions(self) -> dict[Any, int]:
        """The position of each key."""
        return {key: at for at, key in enumerate(key for page in self.pages for key in unpack_page([page.keys]))}

    @cached_property
    def rows(self) -> list[tuple[Any, ...]]:
        """The values of the requested columns, which may be none."""
        return [
            row[1:] for page in self.pages for row in zip(range(page.count), *unpack_columns(page.data), strict=True)
        ]

    def has_same_row(self, other: NodeRows, key: Any) -> bool:
        """Whether the other node has returned identical values for a key of this one."""
        at = other.positions.get(key)
        return at is not None and codec.is_identical(self.rows[self.positions[key]], other.rows[at])

    def returned_by(self, other: NodeRows) -> Any:
        """For each row, whether the other node has returned the same version."""
        found = np.zeros(len(self.origins), bool)
        for origin in np.intersect1d(self.origins, other.origins):
            own = self.origins == origin
            found[own] = np.isin(self.counters[own], other.counters[other.origins == origin])
        return found


def newest_rows(segments: Segments, answers: Sequence[NodeRows], own: NodeRows) -> Any:
    """For each row of `own`, whether it belongs to the result. Raises ConflictError for an unresolved conflict."""
    others = [other for other in answers if other is not own]
    chosen = np.ones(len(own.origins), bool)
    unknown = {}
    for other in others:
        covered, returned = own.covered_by(other.knowledge), own.returned_by(other)
        chosen &= ~covered & ~returned if other.node < own.node else ~covered | returned
        unknown[other] = ~covered & ~returned
    for other in others:
        if DotSet.up_to(other.knowledge.bound) <= own.knowledge.held:
            continue
        if own.knowledge.is_partial or other.knowledge.is_partial:
            chosen[list(_superseded(segments, own, other, chosen & unknown[other]))] = False
        else:
            _check_conflicts(segments, own, other, chosen & unknown[other])
    for key in {key for one in answers for key in one.twins if key in own.positions}:
        if any(key in other.positions and other.chosen[other.positions[key]] for other in others):
            chosen[own.positions[key]] = False
    own.chosen = chosen
    return chosen


def consistent_answers(nodes: Iterable[int], ask: Callable[[int], NodeRows]) -> list[NodeRows]:
    """Ask each node. A row can move from a later answer's node to an earlier one, which is then asked again."""
    answers, explained = list(map(ask, nodes)), DotSet()
    for _ in range(_MAX_ROUNDS):
        missing = reduce(or_, [DotSet.up_to(one.knowledge.bound) for one in answers]) - explained
        for one in answers:
            missing -= one.knowledge.held
        if not missing:
            return answers
        answers = [one if missing <= one.knowledge.received else ask(one.node) for one in answers]
        explained |= missing
    raise ConflictError("rows kept moving between the nodes while their segments were read", hint="Read it again.")


def _pages(own: NodeRows, wanted: Any) -> Iterator[tuple[slice, Page]]:
    end = 0
    for page in own.pages:
        part = slice(end, end := end + page.count)
        if wanted[part].any():
            yield part, page


def _changes(segments: Segments, page: Page, asked: NodeRows, lacking: NodeRows) -> list[Any]:
    query = "SELECT vector, position, key FROM exdb_segment_changes(?, ?, ?, ?)"
    arguments = [segments.table, segments.description["form"], page.keys, lacking.packed_vector]
    return asked.connection.execute(query, arguments).fetchall()


def _versions(segments: Segments, page: Page, asked: NodeRows, lacking: NodeRows) -> tuple[dict[int, Dot], set[Dot]]:
    """The dots of `_changes` by position, and those whose rows the filters of `lacking` reject."""
    found = [(at, *codec.unpack(version)) for version, at, _ in _changes(segments, page, asked, lacking)[1:]]
    excluded: set[Dot] = {(origin, counter) for _, origin, counter, is_excluded in found if is_excluded}
    return {at: (origin, counter) for at, origin, counter, _ in found}, excluded


def _superseded(segments: Segments, own: NodeRows, other: NodeRows, unknown: Any) -> Iterator[int]:
    """The positions of the rows of which `other` had a later version. One of the nodes holds a part of the table."""
    for part, page in _pages(own, unknown):
        keys = unpack_page([page.keys])
        rivals, excluded_here = _versions(segments, page, other, own)
        rivals |= {at: other.dot_at(other.positions[key]) for at, key in enumerate(keys) if key in other.positions}
        rivals = {at: dot for at, dot in rivals.items() if unknown[part][at] and covers(other.knowledge.bound, dot)}
        excluded_there = _versions(segments, page, own, other)[1] if rivals else set()
        for at, rival in rivals.items():
            dot = own.dot_at(part.start + at)
            stays = own.supersedes(dot, rival, excluded_here)
            if dot != rival and stays == other.supersedes(rival, dot, excluded_there):
                if not own.has_same_row(other, keys[at]):
                    raise _conflict(segments, own, other, f"key ({', '.join(map(str, keys[at]))})")
                own.twins.add(keys[at])
            elif not stays:
                yield part.start + at


def _check_conflicts(segments: Segments, own: NodeRows, other: NodeRows, unknown: Any) -> None:
    for part, page in _pages(own, unknown):
        (vector, _, _), *changes = _changes(segments, page, other, own)
        if not changes:
            continue
        has_received, keys = own.covered_by(Knowledge.from_wire(codec.unpack(vector)), part), unpack_page([page.keys])
        for _, position, key in changes:
            if unknown[part][position] and (not has_received[position] or _had_conflict(own, other, keys[position])):
                if not own.has_same_row(other, keys[position]):
                    raise _conflict(segments, own, other, key)
                own.twins.add(keys[position])


def _conflict(segments: Segments, own: NodeRows, other: NodeRows, key: str) -> ConflictError:
    return ConflictError(
        f"{key} of table {segments.table} was changed independently on nodes {own.node} and {other.node}",
        hint="Resolve the conflict with SCATTER or GATHER ... ON CONFLICT KEEP.",
        table=segments.table,
        key=key,
        retryable=False,
    )


def _had_conflict(own: NodeRows, other: NodeRows, key: Any) -> bool:
    """Whether the other node's answer has a conflicting version, although an exchange has followed that answer."""
    at = other.positions.get(key)
    return at is not None and not other.covered_by(own.knowledge, slice(at, at + 1))[0]
