"""The commands of the log at the gate (R21). A confined site proposes only ranges.

It gets results (:mod:`.site_log`). Below feature level 6, it gets the commands without notifications and events.
"""

from collections.abc import Iterator, Mapping
from typing import Final

import msgpack

from exdbsql.cluster.core.confinement import Confinement
from exdbsql.cluster.replica.lock_epochs import split_epoch
from exdbsql.engine.database import Database as Engine
from exdbsql.replication.durability.node_local_writes import OWN_PART, command_in
from exdbsql.replication.event_keys import split_event_key, with_event_key
from exdbsql.replication.ranges.grants import RANGES, RangeRequest, read_request, upcoming_of
from exdbsql.replication.ranges.sizes import RangedSequences
from exdbsql.replication.state_machine import ReplicatedStateMachine, has_verifier, without_notifications
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.types import codec

_MAX_INTERVALS: Final = 8


class SiteCommands(Confinement):
    """The rules of one database."""

    def __init__(self, engine: Engine, machine: ReplicatedStateMachine) -> None:
        self._machine = machine
        self._engine, self._ranged = engine, RangedSequences()

    def admissions(self) -> Mapping[int, Admission]:
        """See Confinement."""
        return self._engine.dictionary.access.admissions

    def admit(self, cluster: int, command: bytes) -> bytes | None:
        """Encode a request for ranges anew, with the leader's sizes and a quota."""
        try:
            kind, *wires = msgpack.unpackb(command)
            requests = {one.sequence_id: one for one in map(read_request, wires) if one.cluster == cluster}
        except ValueError, TypeError, ProtocolError:
            return None
        return (
            codec.pack([RANGES, *(self._bounded(one).to_wire() for one in requests.values())])
            if kind == RANGES
            else None
        )

    def _bounded(self, request: RangeRequest) -> RangeRequest:
        size = margin = quota = 0
        if (ranged := self._ranged.of(self._engine.dictionary).get(request.sequence_id)) is not None:
            upcoming = upcoming_of(self._engine.sequences, ranged.sequence)
            size, margin, quota = ranged.size(upcoming, is_durable=True), ranged.margin(upcoming), ranged.site_quota
        kept, foreign = request.kept[-_MAX_INTERVALS:], request.foreign[-_MAX_INTERVALS:]
        return request._replace(size=size * (request.size > 0), margin=margin, kept=kept, foreign=foreign, quota=quota)

    def needs_snapshot(self, site: int, index: int, data: bytes) -> bool:
        """A plain password verifier cannot be redacted, because later DDL compares the digest of its role."""
        log = self._machine.site_log
        return (log is not None and log.needs_snapshot(site, index)) or has_verifier(split_epoch(data)[1])

    def has_confidential_state(self) -> bool:
        """Below feature level 6, a snapshot has the parts of unfinished large commits. This is rare, so any level waits."""
        return any(stage.may_have_verifier for stage in self._machine.stages.committing())

    def snapshot_for(self, site: int) -> Iterator[bytes] | None:
        """See Confinement."""
        return None if self._machine.site_log is None else self._machine.site_snapshot(site)

    def view_of(self, site: int) -> frozenset[int]:
        """The IDs of the site's tables."""
        log = self._machine.site_log
        return frozenset() if log is None else log.given.get(site, frozenset())

    def redact(self, view: frozenset[int], index: int, command: bytes) -> bytes:
        """See Confinement."""
        log = self._machine.site_log
        return _without_messages(command) if log is None else log.result(view, index, command)


def _without_messages(command: bytes) -> bytes:
    """Remove the notifications and the key of the events, because both can hold the rows of other sites."""
    key, command = split_event_key(command)
    if key:
        return with_event_key(bytes(len(key)), _without_messages(command))
    inner = command_in(command) if command.startswith(OWN_PART) else command
    shown = without_notifications(inner)
    return command if shown is inner else command[: -len(inner)] + shown
