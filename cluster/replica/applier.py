"""Applies committed entries and snapshots to a node's replicated state.

That state is the state machine and the cluster's own records: settled proposals (R4), agreements and the hash of
outcomes. Only the first entry with a given origin, incarnation and number takes effect.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain
from typing import Final

import msgpack

from exdbsql.cluster.core.configuration import EMPTY, Configuration, Member
from exdbsql.cluster.core.entries import COMMAND, CONFIG, FENCE, MEETING, RECOVERY, REVOKE, VERDICT, Entry
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.core.ready import OutcomeMark, VerdictReached
from exdbsql.cluster.core.repair import DamagedStateError
from exdbsql.cluster.core.settings import ReplicaConfig
from exdbsql.cluster.core.spool import Spool
from exdbsql.cluster.features import OUTCOME_HASHES
from exdbsql.cluster.replica.agreements import Agreements, id_request_in, left_by
from exdbsql.cluster.replica.deduplication import Deduplicator
from exdbsql.cluster.replica.lock_epochs import EPOCH, NO_EPOCH, locks_lost, split_epoch
from exdbsql.cluster.replica.outbox import Outbox
from exdbsql.cluster.replica.outcomes import OutcomeCheck
from exdbsql.cluster.state_machine import Origin, StateMachine, transaction_id
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import CommitOutcomeUnknownError, OperationalError, ProtocolError

_of_fields: Final = tuple.__new__
"""Makes a named tuple without a call into Python."""


class SpoolWithHead:
    """Keeps the first piece, and passes the others to another spool."""

    def __init__(self, rest: Spool) -> None:
        self._head: list[bytes] = []
        self._rest = rest

    def append(self, piece: bytes, /) -> None:
        """Add the next piece."""
        (self._rest if self._head else self._head).append(piece)

    def __iter__(self) -> Iterator[bytes]:
        return chain(self._head, self._rest)


class Applier:
    """The state at the applied index. It is the core's :class:`SnapshotPort`.

    Attributes:
        core: set by the replica, because a new core already installs its saved snapshot here.
        outcomes: the results of this node's proposals that the host has not taken yet.
        passed: the verdicts from a snapshot that the host has not taken yet.
        stop_index: the position at which the log ends this incarnation, or None.
        detached: the node is leaving, so the state machine gets no further call.
        missed: the state machine has missed a command or a snapshot for that reason, or because of damage.
        fenced: incarnations may have begun or ended since the replica checked its own.
    """

    core: Core

    def __init__(self, config: ReplicaConfig, machine: StateMachine, outbox: Outbox) -> None:
        self.duplicates = Deduplicator()
        self.agreements = Agreements()
        self.check = OutcomeCheck()
        self.outcomes: list[tuple[int, object]] = []
        self.passed: list[VerdictReached] = []
        self.applied_term = 0
        self.stop_index: int | None = None
        self.detached = self.missed = False
        self.fenced = True
        self._node_id, self._incarnation, self._is_durable = config.node_id, config.incarnation, config.durable
        self._machine, self._outbox = machine, outbox
        self._machine_level = -1
        """The feature level that the state machine was last given."""

    def has_hash(self) -> bool:
        """Whether the hash of outcomes covers the applied log. A leaving node skips commands."""
        return self.agreements.feature_level >= OUTCOME_HASHES and not self.missed

    def outcome_mark(self) -> OutcomeMark | None:
        """The hash of outcomes that a save records, or None."""
        return self.check.mark(self.core) if self.has_hash() else None

    # ---- entries ----

    def apply_to(self, last: int) -> None:
        """Apply the committed entries up to `last`."""
        if self.core.repair.is_paused:
            return
        try:
            self._apply_entries(last)
        except DamagedStateError as damage:
            if not self.core.repair.is_possible():
                raise damage.error from None
            self.block(self.core.applied + 1, damage.error.message)

    def block(self, index: int, reason: str) -> None:
        """Apply nothing until a snapshot at or after `index` has replaced the damaged state (R20)."""
        self.missed = True
        self.core.repair.block(index, reason)

    def _apply_entries(self, last: int) -> None:
        core = self.core
        while core.applied < last:
            index = core.applied + 1
            entry = core.log.entry(index)
            if entry.kind == COMMAND:
                self._apply_command(index, entry)
            elif entry.kind == CONFIG:
                members = self._members_at(index)
                self.duplicates.keep(members)
                self.fenced = True
                self._let_out(self.agreements.release(self._trusted_at(index)))
            elif entry.kind == RECOVERY:
                self.agreements.started_again(entry.node_id, entry.incarnation)
            elif entry.kind == FENCE:
                self._fence(index, entry)
            elif entry.kind == REVOKE:
                self.agreements.first_epochs[entry.node_id] = EPOCH.unpack(entry.data)
            elif entry.number:
                self._apply_own(index, entry)
            core.applied = index
            self.applied_term = entry.term

    def _fence(self, index: int, entry: Entry) -> None:
        """Begin a member's incarnation, which ends the previous one."""
        member = entry.node_id in self._members_at(index)
        if member and self.duplicates.begin(entry.node_id, entry.incarnation, msgpack.unpackb(entry.data)):
            self.agreements.begins(entry.node_id, entry.incarnation)
            self.fenced = True

    def _apply_command(self, index: int, entry: Entry) -> None:
        if not self.duplicates.admit(entry):
            return
        if self.detached:
            self.missed = True
            return
        if self._machine_level != self.agreements.feature_level:
            self._pass_level()
        origin = _of_fields(Origin, (entry.node_id, entry.incarnation, entry.number))
        epoch, command = split_epoch(entry.data)
        has_lost_locks = epoch is not None and epoch < self.agreements.first_epochs.get(entry.node_id, NO_EPOCH)
        result = locks_lost() if has_lost_locks else self._machine.apply(index, origin, command)
        if result is not None and self.has_hash():
            self.check.hash.add(index, result)
        if entry.node_id in self.core.config.confinement.admissions():
            self.duplicates.omit(entry)
        else:
            self.duplicates.record(entry, result is None or not isinstance(result, Exception))
        if entry.node_id == self._node_id:
            self._settle(entry.node_id, entry.incarnation, entry.number, result)

    def _pass_level(self) -> None:
        self._machine_level = self.agreements.feature_level
        self._machine.use_level(self._machine_level)

    def _apply_own(self, index: int, entry: Entry) -> None:
        """Apply a verdict, a meeting or a read mark."""
        number = left_by(entry.data) if entry.kind == MEETING else 0
        entered = number and self.duplicates.settled(Origin(entry.node_id, entry.incarnation, number))
        if not self.duplicates.admit(entry):
            return
        if entry.kind == VERDICT:
            operation, commit, first = self.agreements.apply_verdict(entry)
            if first:
                self.core.events.append(VerdictReached(operation, commit))
            self._settle(entry.node_id, entry.incarnation, entry.number, commit)
        elif number:
            self._exit(entry, number, bool(entered))
        elif entry.kind == MEETING and (request := id_request_in(entry.data)):
            self.agreements.node_ids.assign(request, *self.id_holders(index))
            self._settle(entry.node_id, entry.incarnation, entry.number, None)
        elif entry.kind == MEETING and not self.agreements.configure(entry):
            self._let_out(self.agreements.enter(entry, self._trusted_at(index)))
            if self.stop_index is None and self._is_stopped():
                self.stop_index = index
        else:
            if self._machine_level != self.agreements.feature_level and not self.detached:
                self._pass_level()  # exchanges depend on it, and no command may follow
            self._settle(entry.node_id, entry.incarnation, entry.number, None)

    def _exit(self, entry: Entry, number: int, entered: bool) -> None:
        """Withdraw a barrier call. If the call's own entry arrives later, it is ignored."""
        self.duplicates.admit(replace(entry, number=number, low=0))
        met = entered and not self.agreements.exit(entry)
        self._settle(entry.node_id, entry.incarnation, number, None)
        self._settle(entry.node_id, entry.incarnation, entry.number, met)

    def _configuration_at(self, index: int) -> Configuration:
        return next((one for one in reversed(self.core.configurations) if one.log_index <= index), EMPTY)

    def _members_at(self, index: int) -> frozenset[int]:
        return self._configuration_at(index).ids()

    def id_holders(self, index: int) -> tuple[tuple[Member, ...], frozenset[int]]:
        """The members and the IDs of confined sites at the applied position `index`."""
        configuration = self._configuration_at(index)
        members = {member.node_id: member for member in (*(configuration.outgoing or ()), *configuration.members)}
        return tuple(members.values()), frozenset(self.core.config.confinement.admissions())

    def _trusted_at(self, index: int) -> frozenset[int]:
        return self._members_at(index).difference(self.core.config.confinement.admissions())

    def _let_out(self, released: list[tuple[int, int, int]]) -> None:
        for node_id, incarnation, number in released:
            self._settle(node_id, incarnation, number, None)

    def _settle(self, node_id: int, incarnation: int, number: int, result: object) -> None:
        mine = node_id == self._node_id and incarnation == self._incarnation
        if mine and self._outbox.settle(number):
            self.outcomes.append((number, result))

    def _is_stopped(self) -> bool:
        """Whether the log has ended this node's incarnation.

        A stop ends every node of an in-memory cluster. A durable cluster continues with later incarnations, which replay
        the stop.
        """
        stopped = self.agreements.stopped
        if not self._is_durable:
            return bool(stopped)
        return stopped.get(self._node_id) == self._incarnation

    # ---- snapshots ----

    def pieces(self, *, is_local: bool = False, site: int | None = None) -> Iterator[bytes]:
        """The state at the applied index: the cluster's records, then the state machine's pieces."""
        if is_local and self._machine_level != self.agreements.feature_level:
            self._pass_level()  # it selects the form of the checkpoint
        outcomes = [self.check.hash.value] if self.agreements.feature_level >= OUTCOME_HASHES else []
        head = msgpack.packb([self.duplicates.to_wire(), self.agreements.to_wire(), self.applied_term, *outcomes])
        part = None if site is None else self.core.config.confinement.snapshot_for(site)
        return chain([head], part or (self._machine.local_snapshot() if is_local else self._machine.snapshot()))

    def new_spool(self) -> Spool:
        """A spool for the argument of `install`. A leaving node keeps the pieces as they are, to save them."""
        return self.core.config.new_spool() if self.detached else SpoolWithHead(self._machine.new_spool())

    def install(self, pieces: Iterable[bytes], log_index: int) -> None:
        """Replace the state atomically."""
        rest = iter(pieces)
        try:
            duplicates, agreements, term, *outcomes = msgpack.unpackb(next(rest), strict_map_key=False)
            outcome_hash = int(outcomes[0]) if outcomes else 0
            made = Deduplicator.from_wire(duplicates), Agreements.from_wire(agreements)
        except Exception as error:  # noqa: BLE001  invalid data can raise anything
            raise ProtocolError(f"the head of a snapshot cannot be read: {error!r:.100}") from None
        if not self.detached:
            self._machine.restore(rest)
        self.missed = self.detached
        known, (self.duplicates, self.agreements) = self.agreements.verdicts, made
        if not self.detached:
            self._pass_level()  # statements depend on it before the next command is applied
        verdicts = self.agreements.verdicts.items()
        self.passed += [VerdictReached(operation, commit) for operation, commit in verdicts if operation not in known]
        self.applied_term = term
        self.check.restore(log_index, outcome_hash)
        self.fenced = True
        if self._is_stopped():
            self.stop_index = log_index
        self.settle_without_applying()

    def settle_without_applying(self) -> None:
        """Settle this node's proposals that a snapshot covers, or that the end of its incarnation has voided."""
        id_, incarnation = self._node_id, self._incarnation
        is_over = self.duplicates.is_over(id_, incarnation)
        for number, (kind, _) in list(self._outbox.unsettled.items()):
            origin = Origin(id_, incarnation, number)
            if not self.duplicates.settled(origin) or self.agreements.is_waiting(origin):
                continue
            if is_over and kind != COMMAND:
                continue  # it may not be in the log; its caller fails when the node ends
            result: object = None
            if kind == COMMAND:
                result = self._outcome_without_applying(origin)
            elif kind == VERDICT:
                operation, commit = msgpack.unpackb(self._outbox.unsettled[number][1])
                result = self.agreements.verdicts.get(operation, commit)
            self._settle(id_, incarnation, number, result)

    def _outcome_without_applying(self, origin: Origin) -> object:
        status = self.duplicates.status(origin)
        name = transaction_id(origin)
        if status == "committed":
            return None
        if status == "void":
            return OperationalError(
                "the transaction was aborted; the reason is unknown because this node lagged or proposed it too late",
                sqlstate=sqlstate.SERIALIZATION_FAILURE,
                retryable=True,
            )
        return CommitOutcomeUnknownError(
            "the transaction ended while this node lagged, and its outcome is no longer recorded", transaction_id=name
        )
