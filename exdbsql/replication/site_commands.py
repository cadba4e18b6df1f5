"""The commands of the log at the gate (R21): a confined site proposes only ranges, and sees no notifications or events."""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

import msgpack

from exdbsql.cluster.core.confinement import Confinement
from exdbsql.cluster.replica.lock_epochs import split_epoch
from exdbsql.engine.database import Database as Engine
from exdbsql.replication.durability.node_local_writes import OWN_PART, command_in
from exdbsql.replication.event_keys import split_event_key, with_event_key
from exdbsql.replication.large.stages import Stage
from exdbsql.replication.ranges.grants import RANGES, RangeRequest, read_request, upcoming_of
from exdbsql.replication.ranges.sizes import RangedSequences
from exdbsql.replication.state_machine import has_verifier, without_notifications
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.types import codec

_MAX_INTERVALS: Final = 8


class SiteCommands(Confinement):
    """The rules of one database."""

    def __init__(self, engine: Engine, stages: Callable[[], Iterable[Stage]] = tuple) -> None:
        self._stages = stages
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

    def is_confidential(self, data: bytes) -> bool:
        """A plain password verifier cannot be redacted, because later DDL compares the digest of its role."""
        return has_verifier(split_epoch(data)[1])

    def has_confidential_state(self) -> bool:
        """A snapshot has the parts of unfinished large commits."""
        return any(stage.may_have_verifier for stage in self._stages())

    def redact(self, command: bytes) -> bytes:
        """Remove the notifications and the key of the events, because both can hold the rows of other sites."""
        key, command = split_event_key(command)
        if key:
            return with_event_key(bytes(len(key)), self.redact(command))
        inner = command_in(command) if command.startswith(OWN_PART) else command
        shown = without_notifications(inner)
        return command if shown is inner else command[: -len(inner)] + shown
