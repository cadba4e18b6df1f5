"""Creates, reads and drops the slots of one session, sends its logical messages, and lists the slots of all sessions.

A session uses a slot under a cluster-wide lock. It holds that of a temporary slot until it ends.
"""

import re
import secrets
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from math import inf
from time import monotonic
from typing import Any, Final

from exdbsql.engine.history.weights import LSN_SHIFT
from exdbsql.engine.txn.system.slots import Slot, all_slots, find_slot
from exdbsql.engine.txn.system.stream_events import is_streamed, note_message
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.extensions.pg_lsn.types import Lsn
from exdbsql.replication import commit_ids
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import (
    ClusterError,
    DataError,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    invalid_argument,
)
from exdbsql.schema.model.objects.access import denied
from exdbsql.schema.threads.preemption import give_way
from exdbsql.session.session import Session
from exdbsql.streaming.decoding import CHECKED_BYTES, PLUGINS, Decoder, unreadable
from exdbsql.streaming.plugin import Options

MAX_SLOTS: Final = 100
BUSY_S = 1.0
"""How long a session waits for a slot. Its last consumer may just have disconnected."""
COPY_S: Final = 5.0
"""How long it waits for history that its node has to copy from another."""

_ROW_BYTES: Final = 256


def lsn_of(position: int) -> Lsn:
    """The LSN at which the commit with a position ends."""
    return Lsn(position << LSN_SHIFT)


class SessionSlots:
    """The slots as one session uses them. The methods wait, so they must not run in an event loop.

    Attributes:
        held: the slots that it has locked, with the positions that its client has confirmed.
        progress: in a replication connection, its columns of ``pg_stat_replication``.
    """

    def __init__(self, session: Session, users: Mapping[Session, SessionSlots]) -> None:
        self.session, self._users, self._engine = session, users, session.engine
        self._locks, self._database = session.coordination, session.database
        self.keeper = self._database.system_keeper.slots
        self.held: dict[str, int] = {}
        self.progress: dict[str, object] = {}
        self._temporary: dict[str, bytes] = {}

    def close(self) -> None:
        """Leave the temporary slots to the keeper. It does not wait."""
        self.keeper.live.difference_update(self._temporary.values())

    def require_attribute(self) -> None:
        """Raise 42501 unless the current role may use slots."""
        role = self._engine.dictionary.access.role(self.session.settings.current_user)
        if not (role.superuser or "replication" in role.attributes):
            raise denied("must be superuser or replication role to use replication slots")

    @property
    def follows_node(self) -> bool:
        """Whether a new slot follows this node, and not the cluster's log."""
        return self._database.replication is None or self.session.settings.get("replication_slot_scope") == "node"

    def newest(self, *, of_node: bool) -> int:
        """The stream position of the last commit."""
        history = self._engine.history
        return history.place.stream_position(of_node=True) if of_node else history.applied()

    def _lock(self, name: str, timeout_s: float) -> Slot | None:
        if self._database.system_keeper.is_detached:
            raise ClusterError("a detached node cannot use replication slots")
        deadline = monotonic() + timeout_s
        while name not in self.held and not self._locks.lock_slot(name):
            if monotonic() >= deadline:
                raise OperationalError(f'replication slot "{name}" is active', sqlstate=sqlstate.OBJECT_IN_USE)
            self._locks.pause()
            self._locks.check_cancelled()
        self.held[name] = 0
        self._database.catch_up()
        slot = find_slot(self._engine, name)
        if slot is not None and slot.is_temporary and slot.token != self._temporary.get(name):
            self.keeper.change("drop", slot)
            return None
        return slot

    def _unlock(self, name: str) -> None:
        if name not in self._temporary and self.held.pop(name, None) is not None:
            self._locks.unlock_slot(name)

    @contextmanager
    def using(self, name: str, *, waits: bool = False) -> Iterator[Slot]:
        """Lock an existing slot."""
        try:
            if (slot := self._lock(name, inf if waits else BUSY_S)) is None:
                raise ProgrammingError(f'replication slot "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
            yield slot
        finally:
            self._unlock(name)

    def check_readable(self, slot: Slot) -> None:
        """Raise an error unless this session can read a slot."""
        if slot.database != self.session.path.database:
            raise unreadable(slot, "It was not created in this database.", "Connect to the slot's database.")
        deadline = monotonic() + COPY_S
        while (status := self.keeper.status(slot)) == "unreserved" and monotonic() < deadline:
            self._locks.pause()
            self._locks.check_cancelled()
        if status == "lost":
            raise unreadable(slot, "It has been invalidated, because the history that it needs is gone.")
        if slot.run and slot.node != self._engine.node_id:
            raise unreadable(slot, f"It follows node {slot.node}.", "Connect to that node.")
        if not slot.run and self._engine.is_site:
            raise unreadable(slot, "A site does not keep the cluster's history.", "Connect to a voter.")

    def create(
        self,
        name: str,
        plugin: str,
        is_temporary: bool = False,
        two_phase: bool = False,
        begin: Callable[[], object] = bool,
    ) -> list[tuple[str, Lsn]]:
        """Create a slot. It starts with the commits that a snapshot taken by `begin` lacks."""
        self._check_new(name, plugin, two_phase)
        exists = ProgrammingError(f'replication slot "{name}" already exists', sqlstate=sqlstate.DUPLICATE_OBJECT)
        if (found := find_slot(self._engine, name)) and not found.is_temporary:
            raise exists
        engine, token, history = self._engine, secrets.token_bytes(8), self._engine.history
        try:
            if self._lock(name, BUSY_S) is not None:
                raise exists
            with engine.commit_lock:
                history.retain(token.hex(), lambda segment: True)
                mark = history.mark()
            history.flush()
            if not history.is_live(mark.run):
                raise OperationalError("the history of commits cannot be written", sqlstate="58030")
            source = self.keeper.cluster, engine.node_id, mark.run if self.follows_node else ""
            slot = Slot(
                name,
                token,
                plugin,
                self.session.path.database,
                *source,
                is_temporary,
                mark.stream_position(of_node=True),
                False,
            )
            self.keeper.live.add(token)
            self.keeper.submit("create", *slot)
            if (found := find_slot(engine, name)) is None or found.token != token:
                raise exists
            if not slot.run:
                self.keeper.await_members()
            with engine.commit_lock:
                begin()
                start = self.newest(of_node=bool(slot.run))
            history.flush()
            self.confirm(found, start)
            if is_temporary:
                self._temporary[name] = token
            return [(name, lsn_of(start))]
        finally:
            if self._temporary.get(name) != token:
                self.keeper.live.discard(token)
            with engine.commit_lock:
                history.release(token.hex())
            self._unlock(name)

    def _check_new(self, name: str, plugin: str, two_phase: bool) -> None:
        if not re.fullmatch("[a-z0-9_]{1,63}", name):
            hint = "Use 1 to 63 lower case letters, digits and underscores."
            raise ProgrammingError(f'replication slot name "{name}" is invalid', sqlstate="42602", hint=hint)
        if plugin not in PLUGINS:
            raise NotSupportedError(f'output plugin "{plugin}" is not supported', hint="Use pgoutput or wal2json.")
        if two_phase:
            raise NotSupportedError("two-phase decoding is not supported")
        if self.session.block.has_writes:
            message = "cannot create logical replication slot in transaction that has performed writes"
            raise OperationalError(message, sqlstate=sqlstate.ACTIVE_SQL_TRANSACTION)
        if self._engine.is_site and not self.follows_node:
            hint = "Connect to a voter, or set replication_slot_scope to node."
            raise NotSupportedError("a site does not keep the cluster's history", hint=hint)
        self._database.catch_up()
        if len(all_slots(self._engine)) >= MAX_SLOTS:
            raise OperationalError("all replication slots are in use", sqlstate="53400", hint="Drop one.")

    def drop(self, name: str, waits: bool = False) -> str:
        """Drop a slot."""
        with self.using(name, waits=waits) as slot:
            self.keeper.change("drop", slot)
            self.keeper.live.discard(self._temporary.pop(name, b""))
        return ""

    def confirm(self, slot: Slot, position: int) -> None:
        """Store a later position of a slot."""
        if position > slot.confirmed:
            self.keeper.change("confirm", slot._replace(confirmed=position))

    def advance(self, name: str, target: Lsn) -> list[tuple[str, Lsn]]:
        """``pg_replication_slot_advance``."""
        with self.using(name) as slot:
            self.check_readable(slot)
            if target < (least := lsn_of(slot.confirmed)):
                message = f"cannot advance replication slot to {target}, minimum is {least}"
                raise OperationalError(message, sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE)
            self.confirm(slot, position := self._readable_through(slot, target))
        return [(name, lsn_of(position))]

    def _readable_through(self, slot: Slot, limit: Lsn | None) -> int:
        newest = self.newest(of_node=bool(slot.run))
        self._engine.history.flush()
        return min(newest, limit.position >> LSN_SHIFT) if limit and limit.position else newest

    def changes(
        self, confirms: bool, is_binary: bool, name: str | None, limit: Lsn | None, count: int | None, *options: Any
    ) -> list[tuple[Lsn, int, bytes | str]]:
        """``pg_logical_slot_get_changes`` and its relatives."""
        if name is None or None in options:
            raise DataError("slot name and options must not be null", sqlstate="22004")
        if len(options) % 2:
            raise invalid_argument("array must have even number of elements")
        rows: list[tuple[Lsn, int, bytes | str]] = []
        size = checked = 0
        with self.using(name) as slot:
            self.check_readable(slot)
            pairs = Options(zip(options[::2], options[1::2], strict=True))
            decoder = Decoder(self.session, slot, pairs, "utf-8")
            if decoder.plugin.is_binary and not is_binary:
                hint = "Use pg_logical_slot_get_binary_changes or pg_logical_slot_peek_binary_changes."
                raise NotSupportedError(f'output plugin "{slot.plugin}" produces binary output', hint=hint)
            for message in decoder.messages(self._readable_through(slot, limit)):
                give_way()
                self._locks.check_cancelled()
                if message is not None:
                    lsn, xid, data = message
                    rows.append((Lsn(lsn), xid, data if is_binary else data.decode()))
                    if (size := size + len(data) + _ROW_BYTES) > checked + CHECKED_BYTES:
                        # The rest of the statement copies the rows. If it failed, confirmed changes would be lost.
                        self.session.check_room(size + 3 * len(data))
                        checked = size
                elif count and rows and len(rows) >= count and rows[-1][0] <= lsn_of(decoder.position):
                    break
            if confirms and decoder.last_commit > slot.confirmed:
                self.confirm(slot, decoder.position)
        return rows

    def emit(self, transaction: Transaction, is_transactional: bool, prefix: str, data: bytes) -> Lsn:
        """``pg_logical_emit_message``. The result is the current LSN, because a message gets its own at the commit."""
        database, of_node = self.session.path.database, self.follows_node
        if self._database.system_keeper.is_detached and (database, of_node) in self._engine.history.followed:
            raise ClusterError("a detached node cannot send logical messages")
        if is_streamed(transaction, database, of_node=of_node):
            if is_transactional:
                note_message(transaction, database, prefix, data, is_transactional=True, of_node=of_node)
            else:
                self._locks.call(transaction, "run_once", self._commit_message, prefix, data)
        return lsn_of(self.newest(of_node=of_node))

    def _commit_message(self, prefix: str, data: bytes) -> None:
        own, outer_id = self._engine.begin(), commit_ids.current.set(None)  # That ID names the client's commit.
        try:
            database = self.session.path.database
            note_message(own, database, prefix, data, is_transactional=False, of_node=self.follows_node)
            self.session.check_commit(own)
            self._database.commit(own, True)
        finally:
            commit_ids.current.reset(outer_id)
            own.end()

    def describe(self) -> Iterator[dict[str, object]]:
        """The rows of ``pg_replication_slots``."""
        history = self._engine.history
        users = {
            name: (one.session.pid, at) for one in list(self._users.values()) for name, at in one.held.copy().items()
        }
        for slot in all_slots(self._engine):
            (pid, confirmed), status = users.get(slot.name, (None, 0)), self.keeper.status(slot)
            size = sum(one.size for one in history.segments() if slot.needs(one))
            yield {
                "slot_name": slot.name, "plugin": slot.plugin, "slot_type": "logical", "two_phase": False,
                "datoid": self._engine.dictionary.oid_of.database(slot.database),
                "database": slot.database or self._engine.name, "temporary": slot.is_temporary,
                "active": pid is not None or self._is_locked(slot.name), "active_pid": pid, "wal_status": status,
                "restart_lsn": None if status == "lost" else lsn_of(slot.confirmed),
                "confirmed_flush_lsn": lsn_of(max(confirmed, slot.confirmed)),
                "safe_wal_size": history.limit_bytes - size if status == "reserved" else None,
            }  # fmt: skip

    def _is_locked(self, name: str) -> bool | None:
        with suppress(ClusterError):
            return (
                self.session.cancellation.shielded(self._locks.is_slot_locked, name)
                if self.keeper.can_submit()
                else None
            )
        return None
