"""Feature levels: how nodes of different versions decide what the replicated log may contain.

Each node announces the highest level that it supports in its handshake. A log entry activates a level. From that entry
on, the cluster refuses nodes with a lower level. Until then, members can be downgraded.

A log starts at level 0, and no node is ready below `LOWEST_LEVEL` (:mod:`exdbsql.cluster.host.first_level`).
"""

import json
import logging
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.versioning.version import PACKAGE_VERSION

log = logging.getLogger("exdbsql.cluster")

LOWEST_LEVEL: Final = 2
"""The lowest level of a peer, and of a cluster in which this node is ready."""

COLUMN_BATCHES: Final = 2
"""Snapshots that store rows by column."""

LEVEL_3_DDL: Final = 3
"""Definitions that a node of level 2 cannot read or applies differently."""

ENTRY_INDEX_KEYS: Final = 3
"""Entries that carry the computed index keys and former primary keys of rows, and snapshots with recent index keys."""

LOCK_EPOCHS: Final = 3
"""Commits that name the epoch of their locks, and the entries that end epochs."""

OUTCOME_HASHES: Final = 3
"""The hash of outcomes in messages, snapshots and the saved log."""

STAGED_COMMITS: Final = 3
"""Commits that travel in parts, and the summary of the certification history."""

REFUSES_OLD_PEERS: Final = 3
"""A node that supports this level serves no peer below `LOWEST_LEVEL`."""

SITE_LINKS: Final = 3
"""Connections with a node that cannot be dialled. Only the peer needs this level."""

STORED_READS: Final = 3
"""Records of pending SERIALIZABLE commits that list their node-local reads."""

PARTIAL_REPLICAS: Final = 3
"""The level of row filters and EVICT, after which a node holds only a part of a DISTRIBUTED table."""

SYSTEM_ROWS: Final = 3
"""Entries and snapshots may have rows of the system tables."""

LEVEL_4_DDL: Final = 4
"""Definitions that a node of level 3 cannot read or applies differently (:mod:`exdbsql.engine.compat.level_3`)."""

LEVEL_4_ROWS: Final = 4
"""Dots after an eviction have a provenance, foreign keys convert their values, and a staged commit can list its keys."""

HEALTH_REPORTS: Final = 4
"""The messages about the health of nodes. Only the peer needs this level."""

CONFINED_SITES: Final = 4
"""The admissions of confined sites."""

RELAYED_BUILDS: Final = 4
"""Members fetch the plan of a preparation, and the leader acts for the origin towards sites."""

LEVEL_5_FORMS: Final = 5
"""Definitions, values and records that a node of level 4 cannot read or applies differently."""

QUIET_SITES: Final = 5
"""Notices of changes for sites, and rare heartbeats for confined ones. Only the peer needs this level."""

LEVEL_6_FORMS: Final = 6
"""Definitions, values and records that a node of level 5 cannot read or applies differently."""

SUPPORTED_LEVEL: Final = 6
"""The highest level of this version. A level includes all lower ones."""

VERSION: Final = f"{PACKAGE_VERSION}+level{SUPPORTED_LEVEL}"
"""The version that a node reports: the package's version and the feature level."""


class MemberLevels:
    """The last known feature level of each node, including nodes that are down.

    A durable node caches the levels in the file `path`. If the file is lost, the handshakes supply them again.

    Attributes:
        known: the levels by node id. The mapping is replaced and never modified, so any thread may read it.
    """

    def __init__(self, node_id: int, path: Path | None) -> None:
        self._path = path
        self._announced = {node_id: SUPPORTED_LEVEL}
        self.known = self._read() | self._announced

    def learn(self, node_id: int, level: int, reported: Iterable[tuple[int, int]]) -> None:
        """Record a peer's level and the levels that it reports of others. A node's own announcement has priority."""
        self._announced[node_id] = level
        indirect = {other: max(its_level, self.known.get(other, 0)) for other, its_level in reported}
        known = self.known | indirect | self._announced
        if known != self.known:
            self.known = known
            self._write()

    def lacking(self, level: int, members: Iterable[int]) -> list[int]:
        """The members that are not known to support `level`."""
        return sorted(member for member in members if self.known.get(member, 0) < level)

    def below(self, level: int, members: Iterable[int]) -> list[int]:
        """The members that are known not to support `level`."""
        return sorted(member for member in members if self.known.get(member, level) < level)

    def lowest(self, members: Iterable[int]) -> int:
        """The highest level of this version that no member is known to lack."""
        return min([SUPPORTED_LEVEL, *(self.known.get(member, SUPPORTED_LEVEL) for member in members)])

    def require(self, level: int, members: Iterable[int], feature: str) -> None:
        """Raise NotSupportedError unless all members support `level`."""
        reasons = [
            f"Node {member} runs an older version." if member in self.known else f"Node {member} has not connected yet."
            for member in self.lacking(level, members)
        ]
        if reasons:
            raise NotSupportedError(
                f"{feature} requires feature level {level} on every member of the cluster",
                detail=" ".join(reasons),
                hint="Start these nodes with this version of exdbsql, or remove them from the cluster.",
            )

    def _read(self) -> dict[int, int]:
        if self._path is not None:
            with suppress(OSError, ValueError, TypeError):
                return {int(node_id): int(level) for node_id, level in json.loads(self._path.read_bytes())}
        return {}

    def _write(self) -> None:
        if self._path is None:
            return
        temporary = self._path.with_suffix(".new")
        try:
            temporary.write_text(json.dumps(sorted(self.known.items())), encoding="utf-8")
            temporary.replace(self._path)
        except OSError as error:
            log.warning("cannot save the feature levels of the members in %s: %s", self._path, error)
