"""Lets a member start from damaged files, so that a snapshot can repair it (R20).

A snapshot restores the replicated tables, so only the node-local rows need care. Their records are normally replayed
between the entries of the log. If the replay of the entries ends early, the remaining records are played *ahead*. That
is exact unless a skipped entry has altered their tables or has an unknown effect on them.

The node begins no transaction until the snapshot has confirmed this. In any doubt it stops, and keeps its files.
"""

import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.durability.image import load
from exdbsql.engine.log.redo import SPILLED
from exdbsql.engine.log.wal import GAP
from exdbsql.engine.txn.certifying.write_set import rows_by_key
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.integrity.constraints import newest_violation
from exdbsql.replication.durability.lost_rows import (
    claim_only_stored,
    forget_rowless_dots,
    node_local_stores,
    rewrite_damaged,
)
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.sqlstate import DATA_CORRUPTED
from exdbsql.schema.types.codec import pack, unpack

log = logging.getLogger("exdbsql.cluster")

_SAVED: Final = (pack("saved"), pack("saved dots"))
_ROWS: Final = pack("rows")
_HINT: Final = (
    'Keep the folder, from which "exdbsql salvage" may save the node\'s LOCAL and DISTRIBUTED rows. '
    "Start the node with an empty folder, not with an older copy: it receives the rows from the other nodes."
)


def has_other_voters(state_dir: Path, node_id: int) -> bool:
    """Whether a node's membership file lists a member that could repair it."""
    marker = MembershipFile(state_dir, node_id).read()
    return marker is not None and any(member.rank for member in marker.members if member.node_id != node_id)


class DamagedStart:
    """What one recovery has found damaged.

    Attributes:
        reason: describes the first damage, or is "".
        has_lost_files: the table files of the checkpoint cannot be opened.
        checks_tables: whether to read the node-local tables on disk before the replay, which has failed without that.
        losses: describes the lost node-local data.
    """

    def __init__(self, engine: Engine) -> None:
        self.reason = ""
        self.has_lost_files = self.checks_tables = False
        self.losses: list[str] = []
        self._engine = engine
        self._paths: set[Path] = set()
        self._incomplete: set[int] = set()  # the IDs of tables that may lack changes
        self._gaps: list[int | None] = []  # for each lost chunk of the image, the ID of its table if that is known
        self._ahead_from: int | None = None
        self._overtaken: set[bytes] = set()  # the commits in doubt before the last record that was played ahead

    def note(self, path: Path, sentence: str) -> None:
        """Record a damaged file."""
        self.reason = self.reason or sentence
        self._paths.add(path)
        self._engine.disk.damaged_files.report(path, sentence)

    def lose_state(self) -> None:
        """Give up the replicated tables."""
        self._engine.health.unreadable = self._engine.health.unreadable or DiskError(
            self.reason, sqlstate=DATA_CORRUPTED
        )

    def refusal(self, why: str) -> DiskError:
        """Return the error that leaves the repair to an operator."""
        reason = self.reason or (self._engine.health.unreadable and self._engine.health.unreadable.message)
        return DiskError(f"{reason}; the node cannot repair itself, because {why}", sqlstate=DATA_CORRUPTED, hint=_HINT)

    # The checkpoint

    def load_image(self, chunks: Iterable[bytes]) -> None:
        """Load an image. It may lack one chunk of rows, or anything if there are no node-local tables."""
        load(self._engine, self._usable(chunks), self._explain_missing)
        if self.checks_tables:
            with self._engine.commit_lock:
                losses = rewrite_damaged(self._engine, reads_all=True)
            self.reason = self.reason or self._engine.disk.damage
            self._incomplete.update(losses)
            self.losses += losses.values()

    def _usable(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        previous, follows_gap = b"", False
        for chunk in chunks:
            if chunk == GAP:
                if not node_local_stores(self._engine):
                    self.lose_state()
                    yield pack(["end", 0])
                self._gaps.append(_table_of(previous))
            elif not chunk.startswith(_SAVED, 1) or self._opens(unpack(chunk)[1]):
                if follows_gap and self._gaps[-1] != _table_of(chunk):
                    self._gaps[-1] = None
                yield chunk
            previous, follows_gap = chunk, chunk == GAP
        if self._gaps:
            raise self.refusal("the end of its checkpoint is lost")

    def _opens(self, table_id: int) -> bool:
        store = self._engine.tables_by_id[table_id]
        if store.kind is not REPLICATED and self.has_lost_files:
            raise self.refusal(f"these files hold the node-local table {without_prefixes(store.name)}")
        return store.kind is not REPLICATED or self._engine.health.unreadable is None

    def _explain_missing(self, count: int) -> bool:
        if not self._gaps:
            return False
        if not count or (len(self._gaps) > 1 and None in self._gaps):
            raise self.refusal("the record may describe a node-local table")
        stores = [one for one in node_local_stores(self._engine) if {None, one.definition.id} & {*self._gaps}]
        with self._engine.commit_lock:
            for store in stores:
                forget_rowless_dots(store)
                self._incomplete.add(store.definition.id)
        self.losses.append(f"table {' or '.join(without_prefixes(one.name) for one in stores)} has lost {count} rows")
        return True

    # The log

    def start_empty(self, *, is_blank: bool) -> None:
        """Handle the loss of all entries. A node of which nothing else is left recovers like an emptied one (R6)."""
        if not is_blank:
            raise self.refusal("it has no readable log")
        log.error("the node's log is lost, with any commits to node-local tables; it recovers from the other nodes")
        self._engine.disk.damaged_files.forget(self._paths)
        self._paths, self.reason = set(), ""

    def check_after_gap(self, record: Sequence[Any]) -> None:
        """Refuse a node-local record that depends on a lost one."""
        kind, engine = record[0], self._engine
        changes = record[3] if kind == "prepared" else _changes_of(record)
        if kind in ("spill", "staged", "installed") or any(keys == SPILLED for _, keys, _ in changes):
            raise self.refusal("the record may be part of a large change of node-local rows")
        for table_id, keys, rows in _changes_of(record):
            store = engine.tables_by_id[table_id]
            if (violation := newest_violation(store, rows_by_key(keys, rows, store))) is not None:
                raise self.refusal(f"a later commit fails without the record: {violation.message}")
        self._incomplete.update(store.definition.id for store in node_local_stores(engine))

    def note_ahead(self, record: Sequence[Any], in_doubt: Mapping[bytes, PreparedCommit]) -> list[bytes]:
        """Call this before a record that follows a skipped entry. Return the commits whose rows the record has."""
        if self._ahead_from is None:
            self._ahead_from = self._engine.head[0]
        self._overtaken = set(in_doubt)
        stores = self._engine.tables_by_id
        changes = [one for one in _changes_of(record) if one[1] != SPILLED] if in_doubt else []
        written = {stores[table_id]: rows_by_key(keys, rows, stores[table_id]) for table_id, keys, rows in changes}
        return [
            token
            for token, prepared in in_doubt.items()
            if written and prepared.definitions is None and dict(prepared.kept_changes) == written
        ]

    def finish(self, in_doubt: Iterable[bytes], *, has_log_gap: bool) -> None:
        """End the replay, whose records have restored the former knowledge of the DISTRIBUTED tables."""
        if self._overtaken.intersection(in_doubt):  # a snapshot lists only the latest such commits
            raise self.refusal("the outcome of a commit with replicated and node-local rows is unknown")
        engine = self._engine
        with engine.commit_lock:
            for store in node_local_stores(engine):
                if store.definition.id in self._incomplete:
                    claim_only_stored(engine, store)
        if has_log_gap and node_local_stores(engine):
            self.losses.append("the damaged part of the log may have held commits to node-local tables")
        self.lose_state()
        engine.health.suspend()

    # The snapshot

    def confirm(self, made: Dictionary) -> list[str]:
        """Check the records that were played ahead against the definitions of a snapshot, and take the losses."""
        own = self._engine.dictionary
        for store in node_local_stores(self._engine):
            if self._ahead_from is not None and (store.changed_at > self._ahead_from or store.reserved):
                table = made.table_by_id(store.definition.id)
                if table != store.definition or made.layouts.of(table).revisions != own.layouts.of(table).revisions:
                    raise self.refusal(f"the node-local table {without_prefixes(store.name)} has been altered")
        while self._paths:
            self._engine.disk.damaged_files.replace_by_checkpoint([self._paths.pop()])
        losses, self.losses, self.reason, self._ahead_from = self.losses, [], "", None
        return losses


def _changes_of(record: Sequence[Any]) -> Sequence[Any]:
    """Return the table ID, keys and rows of each change in a committed record."""
    return [(record[2], (record[3],), (record[4],))] if record[0] == "row" else record[2] if record[0] == "rows" else ()


def _table_of(chunk: bytes) -> int | None:
    return int(unpack(chunk)[1]) if chunk.startswith(_ROWS, 1) else None
