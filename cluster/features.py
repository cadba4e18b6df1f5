"""Feature levels: how nodes of different versions decide what the replicated log may contain.

Each node announces the highest level that it supports in its handshake. A log entry activates a level. From that entry
on, the cluster refuses nodes with a lower level. Until then, members can be downgraded.

A log starts at level 0, and no node is ready below `LOWEST_LEVEL` (:mod:`exdbsql.cluster.host.first_level`).
"""

import json
import logging
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.files.disk_sync import atomic_write
from exdbsql.schema.versioning.version import PACKAGE_VERSION

log = logging.getLogger("exdbsql.cluster")

LOWEST_LEVEL: Final = 5
"""The level of the previous release. No peer has a lower one, and no node is ready in a cluster below it."""

PREVIOUS_RELEASE: Final = "0.5.0"

OUTCOME_HASHES: Final = 3
"""From this level, the applied entries count towards the hash of outcomes."""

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

    def is_outdated(self, node_id: int) -> bool:
        """Whether a node is known to run an earlier release."""
        return self.known.get(node_id, SUPPORTED_LEVEL) < SUPPORTED_LEVEL

    def check_upgrade(self, members: Iterable[int], absent_sites: Collection[int], *, skips_them: bool) -> list[int]:
        """Return the sites that the activation of `SUPPORTED_LEVEL` leaves behind.

        Raises:
            NotSupportedError: a member that is not skipped may lack the level.
        """
        lacking = sorted(member for member in members if self.known.get(member, 0) < SUPPORTED_LEVEL)
        sites = [member for member in lacking if member in absent_sites]
        if lacking != (sites if skips_them else []):
            hint = "Start these nodes with this version of exdbsql, or remove them from the cluster."
            if sites and not skips_them:
                hint += (
                    " With ALTER CLUSTER UPGRADE SKIP ABSENT SITES, durable sites work offline until they are upgraded."
                )
            raise NotSupportedError(
                f"ALTER CLUSTER UPGRADE requires feature level {SUPPORTED_LEVEL} on every member of the cluster",
                detail=" ".join(self._describe(one) for one in lacking if not (skips_them and one in sites)),
                hint=hint,
            )
        return sites

    def _describe(self, node_id: int) -> str:
        if (level := self.known.get(node_id)) is None:
            return f"Node {node_id} has not connected yet."
        return f"Node {node_id} runs {PREVIOUS_RELEASE if level == LOWEST_LEVEL else 'an earlier release'}."

    def _read(self) -> dict[int, int]:
        if self._path is not None:
            with suppress(OSError, ValueError, TypeError):
                return {int(node_id): int(level) for node_id, level in json.loads(self._path.read_bytes())}
        return {}

    def _write(self) -> None:
        if self._path is None:
            return
        try:
            with atomic_write(self._path, self._path.with_suffix(".new"), mode=0o666, durable=False) as file:
                file.write(json.dumps(sorted(self.known.items())).encode())
        except OSError as error:
            log.warning("cannot save the feature levels of the members in %s: %s", self._path, error)
