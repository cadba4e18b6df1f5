"""Chooses the newest version of each row of a DISTRIBUTED table from the nodes' answers.

The rules are those of an exchange (R10, version-vector merge). A dot identifies a version. A node whose vector covers
the dot has that version or a later one, which may be a deletion. The condition gives the same result for a version on
every node. Therefore:

1. A version is current if every node that covers its dot has returned it.
2. Of the nodes that return a current version, the first supplies the row.
3. A current version conflicts with a row or tombstone of the same key on another node if neither node covers the
   other's dot. That row may fail the condition, so the other nodes are asked for the key.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import numpy as np

from exdbsql.common.pages import unpack_columns, unpack_page
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.mvcc.version_vectors import covers_all
from exdbsql.integrations.dask.segments import Segments
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.types import codec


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
        self.vector: dict[int, int] = dict(codec.unpack(self.packed_vector))
        self.pages = [Page(*row) for row in answer[1:]]
        dots = [list(map(list, unpack_columns(page.dots))) for page in self.pages if page.dots]
        self.origins, self.counters = (np.array([n for page in dots for n in page[at]], np.int64) for at in (0, 1))

    def covered_by(self, vector: Mapping[int, int], part: slice = slice(None)) -> Any:
        """For each row, whether the vector covers its dot."""
        origins, inverse = np.unique(self.origins[part], return_inverse=True)
        return self.counters[part] <= np.array([vector.get(origin, 0) for origin in origins.tolist()])[inverse]

    @cached_property
    def positions(self) -> dict[Any, int]:
        """The position of each key."""
        return {key: at for at, key in enumerate(key for page in self.pages for key in unpack_page([page.keys]))}

    def returned_by(self, other: "NodeRows") -> Any:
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
    for other in others:
        covered = own.covered_by(other.vector)
        chosen &= ~covered if other.node < own.node else ~covered | own.returned_by(other)
    for other in others:
        if not covers_all(own.vector, other.vector):
            _check_conflicts(segments, own, other, chosen & ~own.covered_by(other.vector))
    return chosen


def _check_conflicts(segments: Segments, own: NodeRows, other: NodeRows, unknown: Any) -> None:
    query = "SELECT vector, position, key FROM exdb_segment_changes(?, ?, ?, ?)"
    end = 0
    for page in own.pages:
        part = slice(end, end := end + page.count)
        if not unknown[part].any():
            continue
        arguments = [segments.table, segments.description["form"], page.keys, own.packed_vector]
        (vector, _, _), *changes = other.connection.execute(query, arguments).fetchall()
        if not changes:
            continue
        has_received, keys = own.covered_by(dict(codec.unpack(vector)), part), unpack_page([page.keys])
        for _, position, key in changes:
            if unknown[part][position] and (not has_received[position] or _had_conflict(own, other, keys[position])):
                raise ConflictError(
                    f"{key} of table {segments.table} was changed independently on nodes {own.node} and {other.node}",
                    hint="Resolve the conflict with SCATTER or GATHER ... ON CONFLICT KEEP.",
                    table=segments.table,
                    key=key,
                    retryable=False,
                )


def _had_conflict(own: NodeRows, other: NodeRows, key: Any) -> bool:
    """Whether the other node's answer has a conflicting version, although an exchange has followed that answer."""
    at = other.positions.get(key)
    return at is not None and not other.covered_by(own.vector, slice(at, at + 1))[0]
