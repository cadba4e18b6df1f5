"""The replicated state machine: encodes commits as log entries and applies entries to the engine.

The cluster orders opaque commands, and the engine certifies write sets. Every node applies entries in log order with
the same outcome (R2, deterministic certification). The origin finds the prepared transaction by the entry's token and
publishes its node-local rows in the same step.

A command is the byte "T" followed by a token and a write set, or one of these msgpack lists:

- ``["resolved", token, resolved DDL, write set]``: a transaction with DDL (:mod:`exdbsql.engine.ddl.ddl_commits`). Below
  feature level 2, earlier releases logged its text (:mod:`exdbsql.engine.upgrade.text_ddl`).
- ``["staged", token, resolved DDL or b"", write set, outlines, stage id, number of parts]``: a transaction whose rows
  went ahead (:mod:`exdbsql.replication.large.staged_rows`).
- ``["part" | "drop parts", ...]``: values that DDL has computed (:mod:`exdbsql.replication.large.value_parts`).
- ``["commit of parts", ...]``: a transaction of an earlier release (:mod:`exdbsql.engine.upgrade.early_commits`).
- ``["notify", database, pid, channels and payloads, command]``: a transaction that sends notifications if it commits.
- ``["take" | "set" | "return" | "ranges", ...]``: sequence operations (:mod:`exdbsql.replication.logged_sequences`).
- ``["assign" | "abort" | "count" | "sweep", ...]``: changes of system tables (:mod:`exdbsql.engine.txn.system.commands`).
- ``["backup", token]``: the position of a backup (:mod:`exdbsql.replication.peers.backup_marks`).
- ``["close", name, node, incarnation, ended incarnations]``: closes a commit ID
  (:mod:`exdbsql.replication.commit_ids`).
- ``["result", ...]``: what a confined site gets in place of a command (:mod:`exdbsql.replication.site_log`).

:mod:`exdbsql.replication.durability.node_local_writes` adds a prefix if the commit has durable node-local writes.
:mod:`exdbsql.replication.large.stages` has the commands that begin with "S".
:mod:`exdbsql.replication.event_keys` adds a prefix if the commit has events for the change stream.
"""

import itertools
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakValueDictionary

from exdbsql.cluster.core.repair import DamagedStateError
from exdbsql.cluster.features import LEVEL_6_FORMS, LOWEST_LEVEL
from exdbsql.cluster.state_machine import Origin, Part
from exdbsql.common.notifications import NOTIFICATIONS, NotificationBroker, Sent
from exdbsql.engine.builds.builder import Builds, OnlineBuilder
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.disk.errors import is_damage
from exdbsql.engine.history.weights import LSN_SHIFT
from exdbsql.engine.log.unapplied import cannot_apply
from exdbsql.engine.mvcc.base.atomic import copy_of
from exdbsql.engine.mvcc.base.empty_stack import with_room
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.replication.replicated_state import export_replicated
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, with_parts, without_parts
from exdbsql.engine.txn.certifying.history_summary import TABLE_BYTES
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.system import commands as system_commands
from exdbsql.engine.upgrade import early_commits, levels, text_ddl
from exdbsql.replication import commit_ids, logged_sequences
from exdbsql.replication.command_forms import (
    NOTIFY,
    NOTIFY_HEAD,
    RESOLVED,
    RESULT,
    RESULT_HEAD,
    TRANSACTION,
    TRANSACTION_HEAD_BYTES,
    split_write_set,
)
from exdbsql.replication.detached.detachment import KeptTables
from exdbsql.replication.durability.lost_rows import rewrite_damaged
from exdbsql.replication.durability.node_local_writes import OWN_PART, LocalWriteTokens, command_in
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.replication.event_keys import EVENT_KEY, split_event_key
from exdbsql.replication.incoming_state import SNAPSHOT, IncomingState
from exdbsql.replication.large import preparations, value_parts
from exdbsql.replication.large.large_rows import in_pieces
from exdbsql.replication.large.staged_rows import IncomingRows, OutgoingRows, add_staged_rows
from exdbsql.replication.large.stages import (
    DISCARD,
    JOIN,
    PART,
    SPLICE,
    STAGING,
    Stage,
    Stages,
    discarded_conflict,
    is_early,
    part_has_verifier,
)
from exdbsql.replication.peers.backup_marks import MARK, BackupMarks
from exdbsql.replication.site_log import ABORTS, ADVANCES, SiteLog, tables_for_sites
from exdbsql.schema.credentials.passwords import contains_verifier
from exdbsql.schema.ddl.files import from_sql
from exdbsql.schema.errors import ConflictError, Error, ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.printing.difference import Sides
from exdbsql.schema.model.script import canonical_sql
from exdbsql.schema.types import codec

CLOSE: Final = "close"
_STAGED: Final = "staged"
_BRIEF_KINDS: Final = tuple(map(codec.pack, (*logged_sequences.KINDS, *system_commands.KINDS)))
_RESERVING_HEADS: Final = b"\x93" + codec.pack(logged_sequences.TAKE), b"\x95" + codec.pack(logged_sequences.RETURN)
_MAX_SNAPSHOT_BYTES: Final = 1024 * 1024


class ReplicatedStateMachine:
    """The :class:`~exdbsql.cluster.state_machine.StateMachine` of one node.

    Args:
        engine: the database.
        node_id: this node's id.
        prepared: this node's pending commits by token.
        kept: node-local rows that wait for their tables.
        storage: the storage of a durable node, or None.

    Attributes:
        starting: the storage during recovery, then None.
        level: the feature level at the applied position.
        has_failed: whether an entry could not be applied.
        broker: receives the notifications of committed transactions in log order.
        relay_prefix: begins the tokens of entries whose notifications this process has delivered already.
        named: the IDs of recent commits.
        backup_marks: the snapshots of backups of all nodes.
        stages: the parts of large commits.
        site_log: the entries as confined sites get them, or None below feature level 6.
        own_stages: by stage id, the tokens under which this process keeps stages open.
        check_ranges: called after a change that may require new sequence ranges.
        watch_ids: called after a change that may have assigned transaction IDs.
        stop_serving: called when damage has made the replicated tables unusable.
        report_losses: receives the descriptions of node-local data that a repair gives up.
    """

    def __init__(
        self,
        engine: Engine,
        node_id: int,
        prepared: dict[bytes, PreparedCommit],
        kept: KeptTables,
        storage: NodeStorage | None,
    ) -> None:
        self.starting = storage
        self.has_failed = False
        self.named = commit_ids.CommitRegistry()
        self.broker = NotificationBroker()
        self.relay_prefix = commit_ids.new_process()
        self.backup_marks = BackupMarks(engine)
        self.stages = Stages(engine)
        self.site_log: SiteLog | None = None
        self.own_stages: dict[bytes, bytes] = {}
        self.check_ranges: Callable[[], None] = lambda: None
        self.watch_ids: Callable[[], None] = lambda: None
        self.stop_serving: Callable[[], None] = lambda: None
        self.report_losses: Callable[[list[str]], None] = lambda losses: None
        self._own_commit: tuple[bytes, PreparedCommit] | None = None
        self._incoming: WeakKeyDictionary[Stage, IncomingRows] = WeakKeyDictionary()
        self._builds_by_stage: WeakValueDictionary[bytes, Builds] = WeakValueDictionary()
        self._closing_stages = self._weighed_index = 0
        self._engine = engine
        self._node_id = node_id
        self._prepared = prepared
        self._kept = kept
        self._storage = storage
        self._parts = value_parts.Parts()
        self._local_write_tokens = LocalWriteTokens()
        self._max_rows, self._max_bytes = 0, 0
        self.level, self._knows_level = 0, False
        with engine.commit_lock:
            levels.use_level(engine, 0)
        # A node that starts detached is never told a level, and its foreign keys must follow today's rule.
        engine.features.rules = engine.features.rules._replace(casts_references=True)

    def use_level(self, level: int) -> None:
        """Apply the following entries under the rules of a feature level."""
        with self._engine.commit_lock:
            levels.use_level(self._engine, level)
            self._engine.add_alias(self._engine.name)  # A snapshot may have replaced the dictionary.
            is_upgrade = self._knows_level and level > self.level and level >= LOWEST_LEVEL
            if is_upgrade and self._storage is not None and self._engine.applied_position:
                self._storage.request_checkpoint_later()  # Later starts then replay no entry under former rules.
            self.level, self._knows_level = level, True
            # The applier also calls this after each snapshot, whose entries this node has not seen.
            self.site_log = SiteLog(self._engine) if level >= LEVEL_6_FORMS else None
        self.check_ranges()

    def bound_chunks(self, max_rows: int, max_bytes: int) -> None:
        """Set the size limits of a snapshot chunk. 0 bytes selects the default."""
        self._max_rows, self._max_bytes = max_rows, max_bytes or _MAX_SNAPSHOT_BYTES

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        """Apply a committed entry. Return None or the error that aborts it, identically on every node.

        Raises:
            OperationalError: this node cannot apply the entry, and must stop.
            DamagedStateError: it needs a snapshot that includes the entry.
        """
        if self.starting is not None:
            self.starting.play_before(index)
        engine = self._engine
        head = engine.head
        try:
            engine.disk.is_applying = True
            outcome = self._apply(index, origin, command) if engine.health.unreadable is None else None
            if engine.health.unreadable is not None:
                raise engine.health.unreadable.again()
        except Exception as problem:
            self.has_failed = True
            error = cannot_apply(f"log entry {index} from node {origin.node_id}", problem)
            if (
                is_damage(problem)
                and engine.health.may_repair
                and engine.health.failure is None
                and self._keep_own_commit(index)
            ):
                engine.health.unreadable = problem.again()
                self.stop_serving()
                raise DamagedStateError(error) from problem
            raise error from problem
        finally:
            self._own_commit, self._closing_stages, engine.disk.is_applying = None, 0, False
            if index == self._weighed_index and engine.applied_position < index:  # A snapshot would lack its weight.
                self._weigh(index, 0)
        if self.site_log is not None and self.site_log.is_needed:
            self.site_log.record(index, origin.node_id, command, outcome, head)
        return outcome

    def _weigh(self, index: int, size: int) -> None:
        """Give an entry its room in the change stream. The last call for it counts, and has the size of its parts too."""
        if self._engine.features.rules.weighs_commits:
            self._weighed_index = index
            self._engine.history.log_weights.weigh(index, size)

    def _take_prepared(self, token: bytes) -> PreparedCommit | None:
        prepared = self._prepared.pop(token, None)
        self._own_commit = None if prepared is None else (token, prepared)
        return prepared

    def _keep_own_commit(self, index: int) -> bool:
        """Let the snapshot settle the node-local part of a failed entry. Return False if only a restart can do that."""
        if self._own_commit is None:
            return True
        token, prepared = self._own_commit
        if prepared.is_open:
            self._prepared[token] = prepared
        return prepared.is_open or not prepared.local_changes or self._engine.applied_position == index

    def _apply(self, index: int, origin: Origin, command: bytes) -> object:
        if self._kept:
            self._kept.bring_back(index)
        history = self._engine.certification
        if history.claims.are_required:  # The history keeps nothing of a part, but it takes a position.
            history.summary.weight += TABLE_BYTES if command.startswith(STAGING) else len(command)
        if len(command) >> LSN_SHIFT:
            self._weigh(index, len(command))
        try:
            if command.startswith(TRANSACTION):  # nearly always
                token = command[1:TRANSACTION_HEAD_BYTES]
                if token[0] >= commit_ids.BOUND and (late := self.named.refusal(token, origin.incarnation)) is not None:
                    return late
                prepared = self._take_prepared(token) if token in self._prepared else None
                if prepared is not None and prepared.is_in(command, TRANSACTION_HEAD_BYTES):
                    write_set = prepared.write_set
                else:
                    write_set = WriteSet.from_bytes(command[TRANSACTION_HEAD_BYTES:], self._engine.tables_by_id)
                return self._noted(
                    index, token, self._engine.apply_write_set(index, origin.node_id, write_set, prepared)
                )
            if command[:1] == OWN_PART:
                outcome = self._apply(index, origin, command_in(command))
                if outcome is None:
                    self._local_write_tokens.add(origin.node_id, origin.incarnation, command)
                return outcome
            if command[:1] == EVENT_KEY:
                self._engine.history.event_key, rest = split_event_key(command)
                try:
                    return self._apply(index, origin, rest)
                finally:
                    self._engine.history.event_key = b""
            if command[:1] == STAGING:
                return self._apply_staging(index, origin, codec.unpack(command[1:]))
            return self._apply_other(index, origin, codec.unpack(command))
        except ProtocolError as error:
            return error  # what cannot be read can be read nowhere: it is void, and no reason for a node to end

    def _noted(self, index: int, token: bytes, outcome: Error | None) -> Error | None:
        """Keep the name of what was committed, for clients that ask."""
        if outcome is None:
            self.named.add(token, index)
        return outcome

    def _apply_other(self, index: int, origin: Origin, command: object) -> object:
        """An entry that is no plain transaction. Raises ProtocolError where it is nothing that can be read."""
        match command:
            case [str(kind), str(database), int(pid), list(messages), bytes(inner)] if kind == NOTIFY:
                return self._apply_notifying(index, origin, inner, Sent(database, pid, _read_messages(messages)))
            case [str(kind), bytes(token), bytes(ddl), bytes(data)] if kind == RESOLVED:
                return self._apply_resolved(index, origin, token, ddl, WriteSet.from_bytes(data))
            case [str(kind), bytes(token), bytes(ddl), bytes(data), list(outlines), bytes(stage_id), int(count)] if (
                kind == _STAGED
            ):
                self._closing_stages = 1
                if (stage := self.stages.by_id.get(stage_id)) is not None:
                    self._weigh(index, len(ddl) + len(data) + stage.whole_size())
                rows = with_room(partial(self._staged_write_set, data, outlines, stage_id, count))
                if rows is None:
                    return discarded_conflict()
                if ddl:
                    return self._apply_resolved(index, origin, token, ddl, rows)
                apply = partial(self._engine.apply_write_set, index, origin.node_id, rows)
                with self._preparation_of(token, None, rows, self._builds_by_stage.get(stage_id)):
                    return self._apply_commit(index, origin, token, apply)
            case [str(kind), int(fate), bytes(ddl), bytes(data)] if kind == RESULT:
                return self._apply_result(index, origin, fate, ddl, data)
            case [str(kind), bytes(ahead), bytes(data)] if kind == value_parts.PART:
                return self._parts.add(index, ahead, data)
            case [str(kind), bytes(ahead)] if kind == value_parts.DROP:
                return self._parts.drop(ahead)
            case [str(kind), bytes(token), bytes(ahead), int(count), list(withdrawn), bytes(data)] if (
                kind == early_commits.COMMIT
            ):
                parts = self._parts.take(ahead, count)
                if isinstance(parts, Error):
                    return parts
                self._weigh(index, len(data) + sum(map(len, parts)))
                whole = early_commits.put_together(parts, withdrawn, WriteSet.from_bytes(data))
                apply = partial(self._engine.apply_write_set, index, origin.node_id, whole)
                return self._apply_commit(index, origin, token, apply)
            case [str(kind), bytes(name), int(node_id), int(incarnation), list(over)] if kind == CLOSE:
                self.named.close(name, (node_id, incarnation), over)
                return Part()
            case [str(kind), bytes(token)] if kind == MARK:
                if not self._kept:  # otherwise the tables lack rows, and the backup fails
                    self.backup_marks.reached(token)
                return Part()
            case [str(kind), *arguments] if kind in logged_sequences.KINDS:
                return self._apply_to_sequences(index, origin, kind, arguments)
            case [str(kind), argument] if kind in system_commands.KINDS:
                change = partial(system_commands.apply_command, self._engine, (kind, argument), origin.node_id, index)
                self._engine.apply_entry(index, change)
                self.watch_ids()
                return Part()
            case [str(kind), str(text)] if kind in (text_ddl.STATEMENT, text_ddl.EXTENDED_STATEMENT):
                self._save_commit_index(index)
                return with_room(partial(text_ddl.apply_statement, self._engine, index, kind, text))
            case [str(kind), bytes(token), *texts] if kind == text_ddl.TRANSACTION:
                self._save_commit_index(index)
                return self._apply_commit(
                    index, origin, token, text_ddl.read_entry(self._engine, index, origin.node_id, texts)
                )
        raise ProtocolError("log entry is neither a transaction nor DDL")

    def _apply_result(self, index: int, origin: Origin, fate: int, ddl: bytes, data: bytes) -> object:
        engine = self._engine
        if engine.dictionary.withheld is None:
            self._give_up_withheld_tables()
        if fate & ADVANCES:
            rows = WriteSet.from_bytes(data, {} if ddl else engine.tables_by_id) if data else WriteSet(0, ())
            rows.is_certified = True
            if ddl:
                return self._apply_resolved(index, origin, bytes(commit_ids.NAME_BYTES), ddl, rows)
            engine.apply_write_set(index, origin.node_id, rows, None)
        return ConflictError("the hub has aborted this entry") if fate & ABORTS else None if fate else Part()

    def _give_up_withheld_tables(self) -> None:
        """The site has had all commands so far, because it was trusted or the feature level was lower."""
        given = tables_for_sites(self._engine, self._node_id).get(self._node_id, ())
        chunks = export_replicated(self._engine, self._max_rows, self._max_bytes, given=given)
        with_room(partial(self._engine.import_replicated, chunks))
        self._parts, self.stages = value_parts.Parts(), Stages(self._engine)
        if self._storage is not None:
            self._storage.request_checkpoint_later()  # It replaces the files that have the rows.

    def _apply_to_sequences(self, index: int, origin: Origin, kind: str, arguments: list[Any]) -> object:
        node_id = origin.node_id if self._engine.features.rules.has_ranges else None
        if kind == logged_sequences.SET and node_id == self._node_id:
            self._save_commit_index(index)
        outcome = logged_sequences.apply(self._engine, index, kind, arguments, node_id)
        if kind not in (logged_sequences.TAKE, logged_sequences.RETURN):
            self.check_ranges()
        return outcome

    def _save_commit_index(self, index: int) -> None:
        """A crash must not undo a REVOKE that has taken effect, or a reset that takes this node's ranges back."""
        if self._storage is not None:
            self._storage.save_commit_index(index)

    def _apply_resolved(self, index: int, origin: Origin, token: bytes, ddl: bytes, rows: WriteSet) -> Error | None:
        self._save_commit_index(index)
        resolved = ResolvedDdl.from_bytes(ddl)
        if resolved.parts:
            parts = self._parts.take(resolved.build_key, sum(resolved.parts))
            if isinstance(parts, Error):
                return parts
            resolved = with_parts(resolved, parts)
        if self._engine.certification.claims.are_required:
            self._engine.certification.summary.defined_at = index
        apply = partial(self._engine.apply_ddl, index, origin.node_id, resolved, rows)
        before = self._engine.dictionary
        versions = {one: self._engine.sequences.version(one) for one in resolved.sequences}
        with self._preparation_of(token, resolved, rows, self._engine.online_builds.get(resolved.build_key)):
            outcome = self._apply_commit(index, origin, token, apply)
        if outcome is None and self._engine.features.rules.has_ranges and not resolved.is_seed:
            logged_sequences.note_ddl(self._engine, origin.node_id, before, versions)
        self.check_ranges()
        return outcome

    def _preparation_of(
        self, token: bytes, resolved: ResolvedDdl | None, rows: WriteSet, announced: Builds | None
    ) -> AbstractContextManager[None]:
        """On a running node, prepare a staged commit of another node, or DDL that its origin has prepared."""
        is_large = resolved is None or resolved.build_key
        if is_large and self.starting is None and token not in self._prepared:
            return preparations.prepared_entry(self._engine, resolved, rows, announced)
        return nullcontext()

    def _apply_staging(self, index: int, origin: Origin, command: object) -> object:
        match command:
            case [str(kind), bytes(stage_id), int(number), bytes(data)] if kind == PART:
                stage = self.stages.add(origin.node_id, stage_id, number, data)
                if stage is not None and stage_id not in self.own_stages and not is_early(stage_id):
                    with_room(partial(self._rows_of(stage).decode_some, stage))
                return Part()
            case [str(kind), bytes(stage_id)] if kind == DISCARD:
                self.stages.by_id.pop(stage_id, None)
                return Part()
            case [str(kind), bytes(stage_id), int(count)] if kind == JOIN:
                if (stage := self.stages.take(stage_id, count)) is None:
                    return discarded_conflict()
                return self._apply(index, origin, b"".join(map(stage.part, range(count))))
            case [str(kind), bytes(stage_id), list(pieces)] if kind == SPLICE:
                spliced = self.stages.splice(stage_id, pieces)
                return discarded_conflict() if spliced is None else self._apply(index, origin, spliced)
        raise ProtocolError("invalid command for a staged commit")

    def _staged_write_set(self, rest: bytes, outlines: list[Any], stage_id: bytes, count: int) -> WriteSet | None:
        """Close a stage and return its write set, or None if parts are missing. The origin still has the rows."""
        if (stage := self.stages.take(stage_id, count)) is None:
            return None
        if (prepared := self._prepared.get(self.own_stages.get(stage_id, b""))) is None:
            writes = (self._incoming.pop(stage, None) or IncomingRows(self._engine)).decode_all(stage)
        else:
            writes = {table.table_id: table.rows for table in prepared.write_set.tables}
        write_set = WriteSet.from_bytes(rest)
        add_staged_rows(write_set, outlines, stage, writes)
        return write_set

    def has_stages(self, besides: int = 0) -> bool:
        """Whether more than so many large commits are under way. One counts until its last entry has been applied."""
        return len(self.stages.committing()) + self._closing_stages > besides

    def expects_long(self) -> bool:
        """Whether even a short entry may take long, because it ends or awaits a large commit or a table's move."""
        return self.has_stages() or bool(self._engine.long_commits) or self._engine.placement.is_moving

    def is_brief(self, command: bytes) -> bool:
        """Whether a command takes time only in proportion to its size. DDL and staged commits do not."""
        _, command = split_event_key(command)
        is_plain = command.startswith(TRANSACTION) or command.startswith(_BRIEF_KINDS, 1)
        if command.startswith(RESULT_HEAD):
            is_plain = self._engine.dictionary.withheld is not None and not codec.unpack(command)[2]
        return is_plain and not self._engine.placement.is_moving

    def _apply_notifying(self, index: int, origin: Origin, command: bytes, sent: Sent) -> object:
        outcome = self._apply(index, origin, command)
        if outcome is None and not command.startswith(TRANSACTION + self.relay_prefix):
            self.broker.deliver(sent)
        return outcome

    def _apply_commit(
        self, index: int, origin: Origin, token: bytes, apply: Callable[[PreparedCommit | None], Error | None]
    ) -> Error | None:
        if (late := self.named.refusal(token, origin.incarnation)) is not None:
            return late
        return self._noted(index, token, with_room(partial(apply, self._take_prepared(token))))

    @property
    def position(self) -> int:
        """The log position of the last applied commit or part."""
        return max(self._engine.applied_position, self._parts.position)

    def position_for(self, key: bytes) -> int:
        """Return the `position` that a preparation needs. It ignores other parts, which a snapshot may lack."""
        return max(self._engine.applied_position, self._parts.position_of(key))

    def prepare_bulk(self, plan: bytes, builder: OnlineBuilder) -> None:
        """Build what another node's commit will need (:mod:`.large.preparations`). Any thread may call."""

        def rows_of(stage_id: bytes, count: int) -> Mapping[int, Writes]:
            self._builds_by_stage[stage_id] = builder.builds  # first, so that the entry finds it or ends it
            if (stage := self.stages.by_id.get(stage_id)) is None:
                raise discarded_conflict()
            rows = self._rows_of(stage)
            steps = rows.await_all(stage, count, lambda: self.stages.by_id.get(stage_id) is stage)
            builder.run("receiving rows", 0, steps)
            return rows.decode_all(stage)

        preparations.prepare_plan(self._engine, self._parts, rows_of, plan, builder)

    def _rows_of(self, stage: Stage) -> IncomingRows:
        return self._incoming.get(stage) or self._incoming.setdefault(stage, IncomingRows(self._engine))

    def snapshot(self) -> Iterator[bytes]:
        """The replicated state in chunks of bounded size."""
        return self._reported(in_pieces(self._chunks()))

    @property
    def gets_results(self) -> bool:
        """Whether this is a confined site whose log has results. These name no commit IDs and have no notifications."""
        dictionary = self._engine.dictionary
        return dictionary.withheld is not None and self._node_id in dictionary.access.admissions

    def site_snapshot(self, site: int) -> Iterator[bytes]:
        """The part of the state that a confined site may have. It certifies nothing, so it needs no parts or history."""
        given = tables_for_sites(self._engine, site).get(site, ())
        beside = itertools.chain(value_parts.Parts().chunks(), self.named.chunks(), (self._local_write_tokens.chunk(),))
        tables = export_replicated(self._engine, self._max_rows, self._max_bytes, by_column=True, given=given)
        return self._reported(in_pieces(itertools.chain(beside, tables)))

    def _reported(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        with self._engine.jobs.job(SNAPSHOT) as job:
            job.report("sending")
            for chunk in chunks:
                job.advance(len(chunk))
                yield chunk

    def local_snapshot(self) -> Iterator[bytes]:
        """The state for this node's checkpoint, which refers to the tables on disk instead of repeating their rows."""
        saved = None if self._storage is None else self._storage.choose_saved_tables()
        return self._chunks(saved or (), is_local=saved is not None)

    def _chunks(self, without: Collection[int] = (), *, is_local: bool = False) -> Iterator[bytes]:
        beside = itertools.chain(self._parts.chunks(), self.named.chunks(), (self._local_write_tokens.chunk(),))
        by_column = self._engine.features.rules.stores_columns
        tables = export_replicated(self._engine, self._max_rows, self._max_bytes, by_column, without)
        return itertools.chain(beside, tables, self.stages.chunks(is_local=is_local))

    def new_spool(self) -> IncomingState:
        """A spool that prepares the chunks of a snapshot for `restore` as they arrive."""
        return IncomingState(self._engine)

    def restore(self, chunks: Iterator[bytes]) -> None:
        """Replace the replicated state by a snapshot's; on an error nothing changed."""
        with_room(partial(self._restore, chunks))  # it holds definitions
        if not self.gets_results:
            self.broker.mark_gap("The node caught up with its cluster from a snapshot.")
        self.watch_ids()
        self.check_ranges()

    def _restore(self, chunks: Iterator[bytes]) -> None:
        chunks = chunks if self.starting is None else self.starting.restoring(chunks)
        state = IncomingState.of(self._engine, chunks, is_local=self.starting is not None)
        records, tables = iter(state.records), state.tables
        parts = value_parts.Parts.from_chunks(records)
        named = self.named.after(records)
        local_write_tokens = LocalWriteTokens.from_chunk(next(records, b""))
        if next(records, None) is not None:
            raise ProtocolError("the chunks of a snapshot arrived out of order")
        tables.require_complete()
        if self.starting is not None:
            self._parts, self.named, self._local_write_tokens = parts, named, local_write_tokens
            self.stages = state.stages
            tables.install()
            self.starting.restored()
            return
        self._prepare_node_local(tables.dictionary)
        if tables.position == 0 or tables.position < self._engine.applied_position:
            self._kept.set_aside()
        took_place = local_write_tokens.of_node(self._node_id)
        committed = [prepared for token, prepared in copy_of(self._prepared).items() if token in took_place]
        tables.install(committed)
        self.stages = state.stages
        self._parts, self.named, self._local_write_tokens = parts, named, local_write_tokens
        self._kept.after_snapshot()
        self._engine.health.repaired()
        self.has_failed = False

    def _prepare_node_local(self, made: Dictionary) -> None:
        """Move the node-local rows out of damaged files. The checkpoint after the snapshot makes that durable."""
        losses = []
        if self._storage is not None:
            losses = self._storage.damage.confirm(made)
            self._storage.replaced()
        if self._engine.disk.damage:
            with self._engine.commit_lock:
                losses += rewrite_damaged(self._engine).values()
        if losses:
            self.report_losses(losses)

    def dictionary_text(self) -> str:
        """The dictionary as canonical DDL."""
        return canonical_sql(self._engine.dictionary)

    def dictionary_difference(self, other: str, sides: Sides) -> list[str]:
        """What differs between this dictionary and another node's text, a line each."""
        may_found = not self._engine.applied_position  # Founders that differ would wait for a snapshot forever.
        try:
            theirs = with_room(partial(from_sql, new_dictionary(), other))
            return self._engine.dictionary.difference(theirs, sides, all_clauses=may_found)
        except Error as error:
            return [f"the other node's dictionary cannot be read: {error.message}"]


def transaction_command(token: bytes, prepared: PreparedCommit, builds: Builds | None = None) -> bytes:
    """Encode a prepared commit. `token` identifies it on its origin. `builds` knows the parts of its DDL."""
    if prepared.definitions is None:
        return TRANSACTION + token + prepared.to_bytes()
    return codec.pack([RESOLVED, token, _ddl_of(prepared, builds), prepared.to_bytes()])


def staged_command(token: bytes, prepared: PreparedCommit, builds: Builds | None, rows: OutgoingRows) -> bytes:
    """Like `transaction_command`, after the parts of `rows` are in the log. Raises ConflictError."""
    return codec.pack([_STAGED, token, _ddl_of(prepared, builds), *rows.rest(prepared.write_set), *rows.stage])


def _ddl_of(prepared: PreparedCommit, builds: Builds | None) -> bytes:
    if prepared.definitions is None:
        return b""
    assert prepared.definitions.resolved is not None
    return without_parts(prepared.definitions.resolved, {} if builds is None else builds.ahead).to_bytes()


def tables_written(command: bytes) -> list[int] | None:
    """The :class:`~exdbsql.cluster.state_machine.TablesWritten` of these commands.

    A reservation of sequence values writes no table, and ``nextval`` does not depend on when it is applied.
    """
    _, command = split_event_key(command)
    with suppress(ProtocolError):
        if command.startswith(OWN_PART):
            command = command_in(command)
        if command.startswith(TRANSACTION):
            return list(split_write_set(command[TRANSACTION_HEAD_BYTES:])[1])
        if command.startswith(NOTIFY_HEAD) and isinstance(inner := codec.unpack(command)[-1], bytes):
            tables = tables_written(inner)
            return None if tables is None else [*tables, NOTIFICATIONS]
    return [] if command.startswith(_RESERVING_HEADS) else None


def has_verifier(command: bytes) -> bool:
    """Whether a command may have a role's plain verifier, because its origin knew of no confined site.

    Rows and notifications do not count, except in a slice of a long command or row.
    """
    _, command = split_event_key(command)
    if command.startswith(TRANSACTION) or not contains_verifier(command):
        return False
    if command.startswith(OWN_PART):
        return has_verifier(command_in(command))
    with suppress(ProtocolError):
        match codec.unpack(command.removeprefix(STAGING)):
            case [str(kind), _, int(), bytes(part)] if kind == PART:
                return part_has_verifier(part)
            case [str(kind), *_, bytes(inner)] if kind == NOTIFY:
                return has_verifier(inner)
            case [str(kind), _, bytes(ddl), *_] if kind in (RESOLVED, _STAGED):
                return contains_verifier(ddl)
            case [value_parts.PART | early_commits.COMMIT, *_]:
                return False
    return True


def with_notifications(sent: Sent, command: bytes) -> bytes:
    """Add notifications to the command of a transaction."""
    return codec.pack([NOTIFY, sent.database, sent.pid, sent.messages, command])


def without_notifications(command: bytes) -> bytes:
    """Replace the notifications of a command by padding, because its length counts in certification (R3)."""
    if not command.startswith(NOTIFY_HEAD):
        return command
    tail = codec.pack([0, [], codec.unpack(command)[-1]])[1:]
    size = len(command) - len(NOTIFY_HEAD) - len(tail) - 5
    return NOTIFY_HEAD + b"\xdb" + size.to_bytes(4, "big") + bytes(size) + tail  # a str 32 in place of the database


def _read_messages(messages: list[Any]) -> tuple[tuple[str, str], ...]:
    try:
        return tuple([(str(channel), str(payload)) for channel, payload in messages])
    except (TypeError, ValueError) as problem:
        raise ProtocolError(f"invalid notifications: {problem}") from problem


def closing_command(name: commit_ids.BoundCommitId, over: Iterable[commit_ids.Issuer]) -> bytes:
    """Encode the command that closes a commit ID. See :meth:`CommitRegistry.close` for `over`."""
    return codec.pack([CLOSE, name.name, name.node_id, name.incarnation, [[*issuer] for issuer in over]])
