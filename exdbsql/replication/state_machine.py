"""What a commit is as an entry of the log, and how an entry becomes a commit: the state machine that the cluster's log drives.

The cluster orders commands and knows nothing of rows; the engine certifies write sets and knows nothing of nodes. :class:`ReplicatedStateMachine` is the
:class:`~exdbsql.cluster.state_machine.StateMachine` that joins them. Every node applies the entries in the order of the log, and reaches the same verdict on each
(R2). On the node where a commit began, the token of its entry leads back to what was prepared there (:mod:`exdbsql.replication.replicator`), and its other rows become visible
in the same step.

A command is the byte "T", a token and a write set, or msgpack: ``["ddl", text]`` for a statement that is a transaction of its own, or
``["ddl+txn", token, base, texts, sequences, write set]`` for a transaction that has executed DDL
(:mod:`exdbsql.engine.ddl.ddl_commits`); for sequences (:mod:`exdbsql.engine.txn.sequences`) ``["take", id, number]``, ``["set", id, value]``; and
``["close", name, node, incarnation, incarnations that are over]`` for a commit that was asked after and has not come (:mod:`exdbsql.replication.commit_ids`).
Where a commit has a part that only the disk of its node has, :mod:`exdbsql.replication.node_local_writes` puts a word about that in front.
"""

import itertools
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Final

from exdbsql.cluster.state_machine import Origin, Part
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.atomic import copy_of
from exdbsql.engine.mvcc.empty_stack import with_room
from exdbsql.engine.replication.replicated_state import position_of
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.write_set import WriteSet
from exdbsql.replication import commit_ids, early_data
from exdbsql.replication.detachment import KeptTables
from exdbsql.replication.node_local_writes import OWN_PART, LocalWriteTokens, command_in
from exdbsql.replication.node_storage import NodeStorage
from exdbsql.schema.base.coercion_rules import marked, under_rules_of
from exdbsql.schema.ddl.features import new_definition
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error, NotSupportedError, ProtocolError
from exdbsql.schema.model.ddl_statements import DdlStatement
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.difference import Sides
from exdbsql.schema.types import codec

TAKE: Final = "take"
SET: Final = "set"
CLOSE: Final = "close"
_TRANSACTION: Final = b"T"
_HEAD_BYTES: Final = 1 + commit_ids.NAME_BYTES
_DDL: Final = "ddl"
_EXTENDED_DDL: Final = "ddl1"
"""DDL that was proposed after the feature level EXTENDED_DDL had been activated."""
_DDL_AND_ROWS: Final = "ddl+txn"
_MAX_SNAPSHOT_BYTES: Final = 1024 * 1024


class ReplicatedStateMachine:
    """One node's state, as the log has made it.

    Args:
        engine: the database.
        node_id: this node's id.
        prepared: commits of this node under way, by token.
        kept: own rows that wait for their tables.
        storage: the disk of a durable node, or None.

    Attributes:
        starting: the disk while its content is done again, then None.
        early: what this node has sent ahead of its commits, or None.
        named: the names of the latest commits.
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
        self.early: early_data.EarlyData | None = None
        self.named = commit_ids.CommitRegistry()
        self._engine = engine
        self._node_id = node_id
        self._prepared = prepared
        self._kept = kept
        self._storage = storage
        self._parts = early_data.Parts()
        self._local_write_tokens = LocalWriteTokens()
        self._max_rows, self._max_bytes = 0, 0

    def bound_chunks(self, max_rows: int, max_bytes: int) -> None:
        """How large a chunk of a snapshot may be; 0 bytes: a bound of ours."""
        self._max_rows, self._max_bytes = max_rows, max_bytes or _MAX_SNAPSHOT_BYTES

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        """One committed entry: None, or the error that makes it void, the same on every node."""
        if self.starting is not None:
            self.starting.play_before(index)
        if self._kept:
            self._kept.bring_back(index)
        try:
            if command.startswith(_TRANSACTION):  # nearly always
                token = command[1:_HEAD_BYTES]
                if token[0] >= commit_ids.BOUND and (late := self.named.refusal(token, origin.incarnation)) is not None:
                    return late
                prepared = self._prepared.pop(token, None) if token in self._prepared else None
                if prepared is not None and prepared.is_in(command, _HEAD_BYTES):
                    write_set = prepared.write_set
                else:
                    write_set = WriteSet.from_bytes(command[_HEAD_BYTES:])
                return self._noted(
                    index, token, self._engine.apply_write_set(index, origin.node_id, write_set, prepared)
                )
            if command[:1] == OWN_PART:
                outcome = self.apply(index, origin, command_in(command))
                if outcome is None:
                    self._local_write_tokens.add(origin.node_id, origin.incarnation, command)
                return outcome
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
            case [str(kind), str(text)] if kind in (_DDL, _EXTENDED_DDL):
                return with_room(partial(self._apply_ddl, index, text, kind))
            case [str(kind), bytes(ahead), bytes(data)] if kind == early_data.PART:
                return self._parts.add(index, ahead, data)
            case [str(kind), bytes(ahead)] if kind == early_data.DROP:
                return self._parts.drop(ahead)
            case [str(kind), bytes(token), bytes(ahead), int(count), list(taken_back), bytes(data)] if (
                kind == early_data.COMMIT
            ):
                parts = self._parts.take(ahead, count)
                if isinstance(parts, Error):
                    return parts
                whole = None if self.early is None else self.early.own(ahead, taken_back, data)
                if whole is None:
                    whole = early_data.put_together(parts, taken_back, WriteSet.from_bytes(data))
                if (late := self.named.refusal(token, origin.incarnation)) is not None:
                    return late
                prepared = self._prepared.pop(token, None)
                return self._noted(index, token, self._engine.apply_write_set(index, origin.node_id, whole, prepared))
            case [str(kind), bytes(name), int(node_id), int(incarnation), list(over)] if kind == CLOSE:
                self.named.close(name, (node_id, incarnation), over)
                return Part()
            case [str(kind), int(sequence_id), int(number)] if kind == TAKE:
                return self._engine.apply_sequence_take(index, sequence_id, number)
            case [str(kind), int(sequence_id), int(upcoming)] if kind == SET:
                self._engine.apply_sequence_set(index, sequence_id, upcoming)
                return None
            case [str(kind), bytes(token), str(base), list(texts), list(moved), bytes(data)] if kind == _DDL_AND_ROWS:
                if (late := self.named.refusal(token, origin.incarnation)) is not None:
                    return late
                text, sequences = _read_definitions(texts, moved)
                rows = WriteSet.from_bytes(data)
                prepared = self._prepared.pop(token, None)
                statements = self._read_ddl(text)
                outcome = with_room(
                    partial(
                        under_rules_of,
                        texts,
                        self._engine.apply_ddl_and_rows,
                        index,
                        origin.node_id,
                        base,
                        statements,
                        sequences,
                        rows,
                        prepared,
                    )
                )
                return self._noted(index, token, outcome)
        raise ProtocolError("log entry is neither a transaction nor DDL")

    def _apply_ddl(self, index: int, text: str, kind: str) -> Error | None:
        statements = self._read_ddl(text)
        if kind == _DDL:
            statements = map(self._require_level_0, statements)
        return under_rules_of([text], self._engine.apply_ddl, index, statements)

    def _require_level_0(self, statement: DdlStatement) -> DdlStatement:
        """Reject what a node of feature level 0 rejects, so that an entry has the same outcome in every version."""
        feature = new_definition(statement, self._engine.dictionary)
        if feature is not None:
            message = f"{feature} requires feature level 1 on every member of the cluster"
            raise NotSupportedError(message, hint="Run the statement again on an upgraded node.")
        return statement

    def _read_ddl(self, text: str) -> Iterator[DdlStatement]:
        """The statements, read when the engine asks for them: what is wrong with one makes the entry void like the rest."""
        yield from parse_ddl(text, self._engine.dictionary.types)

    def snapshot(self) -> Iterator[bytes]:
        """The replicated state in chunks of bounded size."""
        beside = itertools.chain(self._parts.chunks(), self.named.chunks(), (self._local_write_tokens.chunk(),))
        return itertools.chain(beside, self._engine.export_replicated(self._max_rows, self._max_bytes))

    def restore(self, chunks: Iterator[bytes]) -> None:
        """Replace the replicated state by a snapshot's; on an error nothing changed."""
        with_room(partial(self._restore, chunks))  # it holds definitions

    def _restore(self, chunks: Iterator[bytes]) -> None:
        if self.starting is not None:
            self._parts = early_data.Parts.from_chunks(chunks)
            self.named = self.named.after(chunks)
            self._local_write_tokens = LocalWriteTokens.from_chunk(next(chunks, b""))
            self._engine.import_replicated(chunks)
            self.starting.restored()
            return
        if self._storage is not None:
            self._storage.replaced()
        own, definitions = self._kept.own_tables(), self._engine.dictionary
        parts = early_data.Parts.from_chunks(chunks)
        named = self.named.after(chunks)
        local_write_tokens = LocalWriteTokens.from_chunk(next(chunks, b""))
        head = next(chunks, b"")
        is_beginning = position_of(head) == 0
        if is_beginning:
            self._kept.set_aside()
        took_place = local_write_tokens.of_node(self._node_id)
        committed = [prepared for token, prepared in copy_of(self._prepared).items() if token in took_place]
        self._engine.import_replicated(itertools.chain((head,), chunks), committed)
        self._parts, self.named, self._local_write_tokens = parts, named, local_write_tokens
        self._kept.keep(own, definitions)
        self._kept.bring_back(is_beginning=is_beginning)

    def dictionary_text(self) -> str:
        """The dictionary as canonical DDL."""
        return self._engine.dictionary.to_sql()

    def dictionary_difference(self, other: str, sides: Sides) -> list[str]:
        """What differs between this dictionary and another node's text, a line each."""
        try:
            return self._engine.dictionary.difference(with_room(partial(_dictionary_of, other)), sides)
        except Error as error:
            return [f"the other node's dictionary cannot be read: {error.message}"]


def transaction_command(token: bytes, prepared: PreparedCommit) -> bytes:
    """What is proposed to the log for a prepared commit, which `token` leads back to where it began."""
    definitions = prepared.definitions
    if definitions is None:
        return _TRANSACTION + token + prepared.to_bytes()
    texts = list(map(marked, definitions.texts))
    moved = sorted(definitions.sequences.items())
    return codec.pack([_DDL_AND_ROWS, token, definitions.base, texts, moved, prepared.to_bytes()])


def closing_command(name: commit_ids.BoundCommitId, over: Iterable[commit_ids.Life]) -> bytes:
    """What is proposed to the log so that nothing of this name is applied any more; `over`: see :meth:`CommitRegistry.close`."""
    return codec.pack([CLOSE, name.name, name.node_id, name.incarnation, [[*life] for life in over]])


def ddl_command(text: str, *, extended: bool = False) -> bytes:
    """What is proposed to the log for a DDL statement that is a transaction of its own."""
    return codec.pack([_EXTENDED_DDL if extended else _DDL, marked(text)])


def _read_definitions(texts: list[Any], moved: list[Any]) -> tuple[str, dict[int, int]]:
    """The statements of a transaction as one text, and where its sequences go on. Raises ProtocolError."""
    try:
        return "\n;\n".join(texts), {int(one): int(upcoming) for one, upcoming in moved}
    except (TypeError, ValueError, OverflowError) as problem:
        raise ProtocolError(f"invalid definitions: {problem}") from problem


def _dictionary_of(text: str) -> Dictionary:
    return Dictionary().with_all(parse_ddl(text))
