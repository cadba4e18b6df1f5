"""The log as a confined site gets it from feature level 6 on (R21).

A site lacks the withheld tables (:mod:`exdbsql.schema.model.withheld_tables`), so it cannot certify. In place of a
command it gets a *result*, with the outcome and the changes of its own tables::

    ["result", fate, resolved DDL or b"", write set or b""]

Every trusted node records the fate of each entry that it applies, because it may lead later. It makes the result from the
entry when it sends that. A site needs a snapshot instead in these cases:

1. The entry changes which tables the site is given.
2. Its rows went ahead in other entries, and it changes a definition or a given table.
3. It is a commit of the site, from before its admission.
4. The sender has not applied it at this level, or no longer knows its fate.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Final

import msgpack

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.engine.txn.system import commands as system_commands
from exdbsql.replication import logged_sequences
from exdbsql.replication.command_forms import (
    NOTIFY_HEAD,
    RESOLVED_HEAD,
    RESULT,
    TRANSACTION,
    TRANSACTION_HEAD_BYTES,
    kind_of,
    split_write_set,
)
from exdbsql.replication.durability.node_local_writes import OWN_PART, command_in
from exdbsql.replication.event_keys import split_event_key
from exdbsql.schema.model.objects.system_tables import ASSIGNED_IDS, LARGE_OBJECTS, OUTCOMES
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.model.withheld_tables import given_tables, is_withheld
from exdbsql.schema.types import codec

ADVANCES: Final = 1
ABORTS: Final = 2
"""The bits of a fate. An entry that advances the database's position has committed, unless it also aborts."""

KEPT_FATES: Final = 1 << 21

_PUBLIC_KINDS: Final = (*logged_sequences.KINDS, system_commands.ASSIGN, system_commands.ABORT)
"""These commands have no rows and read none, so a site applies them itself."""


def tables_for_sites(engine: Engine, only: int | None = None) -> dict[int, frozenset[int]]:
    """Like `given_tables` for all sites or `only` one, with the system tables. Large objects are given while none exist."""
    system = {ASSIGNED_IDS.id, OUTCOMES.id}
    if not (_has_large_objects(engine) or is_withheld(engine.dictionary, LARGE_OBJECTS)):
        system.add(LARGE_OBJECTS.id)
    admissions = engine.dictionary.access.admissions.values()
    given = given_tables(engine.dictionary, (one for one in admissions if only in (None, one.node_id)))
    whole = {tables: tables | system for tables in set(given.values())}
    return {site: whole[tables] for site, tables in given.items()}


def _has_large_objects(engine: Engine) -> bool:
    return engine.tables_by_id[LARGE_OBJECTS.id].count() > 0


class SiteLog:
    """What a node must know of the entries that it applies from now on, to send them to confined sites.

    Attributes:
        given: by site, the IDs of its tables. A dropped table stays, because earlier entries may have its rows.
    """

    def __init__(self, engine: Engine) -> None:
        self.given: dict[int, frozenset[int]] = {}
        self._engine = engine
        self._fates = bytearray()
        self._first = 0
        """The log index of the first fate."""
        self._snapshot_until: dict[int, int] = {}
        """By site, the last entry that it cannot get."""
        self._node_local: set[int] = set()
        """The IDs of LOCAL and DISTRIBUTED tables, including dropped ones."""
        self._follow_grants(0)

    @property
    def is_needed(self) -> bool:
        """Whether the cluster has confined sites, and this node is none of them."""
        admissions = self._engine.dictionary.access.admissions
        return bool(admissions) and self._engine.node_id not in admissions

    def record(self, index: int, node_id: int, command: bytes, outcome: object, before: tuple[int, int]) -> None:
        """Note an entry that has just been applied. `before` is the database's former version and position."""
        engine = self._engine
        fate = ADVANCES * (engine.head[1] != before[1]) | ABORTS * isinstance(outcome, Exception)
        self._add_fate(index, fate)
        has_ddl = self._dictionary is not engine.dictionary
        if has_ddl or self._has_large_objects != _has_large_objects(engine):
            self._follow_grants(index)
        if kind_of(command) in _PUBLIC_KINDS:
            return
        if node_id in self.given:
            self._snapshot_until[node_id] = index
        if fate == ADVANCES and _whole_commit(command) is None:
            changed = {one for one, store in engine.tables_by_id.items() if store.changed_at > before[0]}
            for site, given in self.given.items():
                if has_ddl or not given.isdisjoint(changed):
                    self._snapshot_until[site] = index

    def _add_fate(self, index: int, fate: int) -> None:
        """The entries in between have not reached the state machine, and will not on a site either."""
        if not self._fates:
            self._first = index
        self._fates += bytes(index - self._first - len(self._fates))
        self._fates.append(fate)
        if len(self._fates) > 2 * KEPT_FATES:
            del self._fates[:KEPT_FATES]
            self._first += KEPT_FATES

    def _follow_grants(self, index: int) -> None:
        engine = self._engine
        self._dictionary, self._has_large_objects = engine.dictionary, _has_large_objects(engine)
        if not self.is_needed:
            return
        self._node_local.update(one for one, store in engine.tables_by_id.items() if store.kind is not REPLICATED)
        existing = {one: one.intersection(engine.tables_by_id) for one in set(self.given.values())}
        for site, given in tables_for_sites(engine).items():
            if site not in self.given or existing[self.given[site]] != given:
                self.given[site], self._snapshot_until[site] = given, index

    def needs_snapshot(self, site: int, index: int) -> bool:
        """Whether a site cannot get the applied command at `index` as a result."""
        return not self._fates or index < self._first or index <= self._snapshot_until.get(site, index)

    def result(self, given: Collection[int], index: int, command: bytes) -> bytes:
        """What a site with these tables gets in place of a command for which it needs no snapshot."""
        if kind_of(command) in _PUBLIC_KINDS:
            return command
        fate = self._fates[index - self._first] if index - self._first < len(self._fates) else 0
        ddl, rows = (fate == ADVANCES and _whole_commit(command)) or (None, b"")
        if ddl is None:
            return codec.pack([RESULT, fate, b"", rows and _only_tables(rows, given)])
        existing = set(given).difference(ddl.delta.ids)  # The IDs of new tables are only the origin's.
        tables = tuple(
            one if one.is_kept or one.table_id in given or one.table_id in self._node_local else _emptied(one)
            for one in ddl.tables
        )
        shown = replace(ddl, tables=tables, build_key=b"", is_filtered=True)
        return codec.pack([RESULT, fate, shown.to_bytes(), _only_tables(rows, existing)])


def _emptied(change: TableChange) -> TableChange:
    """A mapping has values of rows: the computed ones, and the default of a new column."""
    return TableChange(change.table_id, is_emptied=True, has_new_keys=change.has_new_keys)


def _whole_commit(command: bytes) -> tuple[ResolvedDdl | None, bytes] | None:
    """The DDL and the write set of a committed command, or None if it does not contain them."""
    _, command = split_event_key(command)
    if command.startswith(TRANSACTION):
        return None, command[TRANSACTION_HEAD_BYTES:]
    if command.startswith(OWN_PART):
        return _whole_commit(command_in(command))
    if command.startswith(NOTIFY_HEAD):
        return _whole_commit(codec.unpack(command)[-1])
    if command.startswith(RESOLVED_HEAD):
        *_, ddl, rows = codec.unpack(command)
        if not (resolved := ResolvedDdl.from_bytes(ddl)).parts:
            return resolved, rows
    return None


def _only_tables(write_set: bytes, ids: Collection[int]) -> bytes:
    """A write set with only the changes of some tables. It has no read set and no waivers, which can have any keys."""
    head, tables = split_write_set(write_set)
    kept = [write_set[where] for table_id, where in tables.items() if table_id in ids]
    return b"".join([b"\x92", write_set[head], msgpack.Packer().pack_array_header(len(kept)), *kept])
