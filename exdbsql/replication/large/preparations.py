"""Prepares DDL on large tables and large writes, so that the commit itself is short on every node (R15).

1. The origin resolves the DDL, and appends its computed values to the log as parts (:mod:`.value_parts`).
2. It announces the rest as a *plan* (:mod:`.peer_builds`), and all nodes prepare it (:mod:`exdbsql.engine.builds`).
3. The entry names the preparation, and says how many chunks of computed values each table has in the parts.

The plan of a staged commit (R17) follows its parts. It names the stage, and has the other writes.

A sick node or a slow site can miss the plan. It then prepares when the entry arrives.

A standalone database prepares alone. If it is durable, the parts are records of its write-ahead log.
"""

import secrets
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from itertools import chain
from time import monotonic, sleep
from typing import Any, Final, NamedTuple

from exdbsql.cluster.threads.request_queue import Call
from exdbsql.engine.builds.builder import Builds, OnlineBuilder
from exdbsql.engine.bulk.preparation import prepare_bulk, written_by
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.online_builds import needs_online_build
from exdbsql.engine.ddl.resolution import resolve
from exdbsql.engine.log.redo import Redo
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.txn.altering.resolved_ddl import (
    Ahead,
    ResolvedDdl,
    TableChange,
    chunks_of,
    with_parts,
    without_parts,
)
from exdbsql.engine.txn.certifying.write_set import WriteSet, write_set_of
from exdbsql.engine.txn.commits import changes_of, split_by_kind
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.waivers import waivers_of
from exdbsql.replication.large import large_rows, value_parts
from exdbsql.replication.large.peer_builds import FAILURES, POLL_S, Announcement, AppliedLog, log
from exdbsql.replication.large.staged_rows import without_spilled_rows
from exdbsql.schema.errors import ConflictError, Error, ProtocolError
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.threads.preemption import blocking, give_way
from exdbsql.schema.types.codec import pack, unpack_tuples

ENTRY_BYTES: Final = 16 << 10
"""Computed values up to this size travel in the entry."""

WAITING_PARTS: Final = 2
"""Other commits queue behind at most this many parts."""

MOST_WRITTEN: Final = 400_000
PLAN_BYTES: Final = 32 << 20
"""A plan lists the keys that its transaction writes in rewritten tables. Above these limits it is not announced."""


class Peers(NamedTuple):
    """The origin's way to the other members: its cluster node, its state machine and its prefix for tokens of parts."""

    node: Any
    log: AppliedLog
    prefix: bytes


def prepare_on_all_nodes(
    engine: Engine, transaction: Transaction, peers: Peers | None = None, stage: tuple[bytes, int] | None = None
) -> None:
    """Prepare a commit if that is needed and not done yet. The caller closes `transaction.builds` later.

    Raises:
        IntegrityError, DataError: committed rows do not fit.
    """
    catalog = transaction.catalog
    is_needed = catalog is not None and (needs_online_build(engine, catalog) or (peers and transaction.has_spilled))
    if stage is None and (not is_needed or transaction.own_builds().key):
        return
    builds = transaction.own_builds()
    builds.key = (peers.prefix if peers else b"") + secrets.token_bytes(8)
    builds.on_close.append(partial(engine.online_builds.pop, builds.key, None))
    engine.online_builds[builds.key] = builds
    try:
        resolved = None if catalog is None else resolve(engine, transaction, catalog)
        announcement = None if peers is None else _announce(peers, transaction, resolved, stage)
        if announcement is not None:
            builds.keep_alive = announcement.keep_alive
        builder = OnlineBuilder(builds, engine.commit_lock, builds.keep_alive)
        prepare_bulk(engine, resolved, written_by(transaction), builder, transaction)
        builder.catch_up()
        if announcement is not None:
            _wait_for_members(announcement, builder, builds)
        elif peers is None and engine.redo is not None and resolved is not None and _has_many_values(resolved):
            _write_values(engine, engine.redo, builds, resolved)
            builder.catch_up()
    except ConflictError:  # the commit follows other DDL first, and then decides
        pass
    finally:
        builds.job.end()


def _announce(
    peers: Peers, transaction: Transaction, resolved: ResolvedDdl | None, stage: tuple[bytes, int] | None
) -> Announcement | None:
    builds, plan = transaction.own_builds(), None
    if resolved is not None:
        builds.ahead = send_values(peers.node, builds, resolved)
    if stage is not None:
        plan = staged_plan_of(transaction, resolved, stage)
    elif resolved is not None:
        rewritten = {change.table_id for change in resolved.tables if change.mapping is not None}
        logged, _ = split_by_kind(changes_of(transaction))
        written = {store.definition.id: writes for store, writes in logged if store.definition.id in rewritten}
        if sum(map(len, written.values())) <= MOST_WRITTEN:
            plan = plan_of(resolved, builds.ahead, written)
    if plan is None or len(plan) > PLAN_BYTES:
        return None
    builds.plan = plan
    announcement = Announcement(peers.node, builds.key, peers.log.position_for(builds.key))
    builds.on_close.append(lambda: announcement.end(peers.log.position_for(builds.key)))
    announcement.poll()
    return announcement


def _wait_for_members(announcement: Announcement, builder: OnlineBuilder, builds: Builds) -> None:
    began, sites_s = monotonic(), 2 * builds.elapsed_s - builds.site_waits_s
    with blocking():
        while (awaited := announcement.awaited(sites_s)) or builds.is_behind:
            sleep(min(POLL_S, POLL_S / 20 + monotonic() - began))
            give_way()
            builder.catch_up()
            if awaited and not builds.is_behind:
                node_id, done, total = awaited[0]
                builds.job.report(f"waiting for node {node_id}", done, total)


def _has_many_values(resolved: ResolvedDdl) -> bool:
    return sum(len(chunk) for change in resolved.tables for chunk in chunks_of(change)) > ENTRY_BYTES


def _write_values(engine: Engine, redo: Redo, builds: Builds, resolved: ResolvedDdl) -> None:
    """Append the computed values to the write-ahead log. They may cause a checkpoint, which discards them."""
    ahead = {change.table_id: chunks_of(change) for change in resolved.tables}
    for _ in range(2):
        segment = redo.segment
        for number, chunk in enumerate(chain.from_iterable(ahead.values())):
            with engine.commit_lock:
                redo.part(builds.key, number, chunk)
            builds.job.report("logging new values")
            builds.job.pause()
        if redo.segment == segment:
            builds.ahead, builds.segment = ahead, segment
            return


def send_values(node: Any, builds: Builds, resolved: ResolvedDdl) -> Ahead:
    """Append the computed values to the log, and wait until they are applied. The entry carries the others."""
    ahead: dict[int, list[bytes]] = {}
    sendings: list[Call] = []
    size = 0
    if not _has_many_values(resolved):
        return ahead
    for change in resolved.tables:
        chunks = chunks_of(change)
        for number, chunk in enumerate(chunks):
            if (size := size + len(chunk)) > value_parts.SENT_BYTES or len(chunk) > large_rows.LONG_BYTES:
                break
            if not sendings:
                builds.on_close.append(partial(node.send_ahead, pack([value_parts.DROP, builds.key])))
            elif len(sendings) >= WAITING_PARTS and not _has_arrived(sendings[-WAITING_PARTS]):
                return {}
            sendings.append(node.send_ahead(pack([value_parts.PART, builds.key, chunk])))
            ahead.setdefault(change.table_id, []).append(chunk)
            builds.job.report("sending new values", *_in_rows(change, number, len(chunks)))
    return ahead if all(map(_has_arrived, sendings)) else {}


def _in_rows(change: TableChange, done: int, total: int) -> tuple[int, int]:
    rows = 0 if change.mapping is None else len(change.mapping.computed.by_key())
    return rows * done // total, rows


def _has_arrived(sending: Call) -> bool:
    while not sending.wait(POLL_S):
        give_way()
    return not isinstance(sending.result, Exception)


def plan_of(resolved: ResolvedDdl, ahead: Ahead, written: Mapping[int, Collection[Key]]) -> bytes:
    """Encode what another node needs for its preparation."""
    return pack([without_parts(resolved, ahead).to_bytes(), [[one, list(keys)] for one, keys in written.items()]])


def staged_plan_of(transaction: Transaction, resolved: ResolvedDdl | None, stage: tuple[bytes, int]) -> bytes:
    """Like `plan_of`, for a commit whose spilled rows are in a stage."""
    rest = write_set_of(split_by_kind(changes_of(transaction))[0], 0, (), waivers_of(transaction, REPLICATED))
    rest.tables = tuple(map(without_spilled_rows, rest.tables))
    ddl = b"" if resolved is None else without_parts(resolved, transaction.own_builds().ahead).to_bytes()
    return pack([ddl, (), rest.to_bytes(), *stage])


def prepare_plan(
    engine: Engine,
    parts: value_parts.Parts,
    rows_of: Callable[[bytes, int], Mapping[int, Writes]],
    plan: bytes,
    builder: OnlineBuilder,
) -> None:
    """Prepare a plan. `rows_of` returns the rows of a stage. Raises the errors of `prepare_bulk`, and ProtocolError."""
    try:
        data, keys, *staged = unpack_tuples(plan)
        resolved = ResolvedDdl.from_bytes(data) if data else None
        written: dict[int, Writes] = {one: dict.fromkeys(some) for one, some in keys}
    except (TypeError, ValueError) as problem:
        raise ProtocolError(f"invalid plan of a build: {problem}") from problem
    rest = WriteSet.from_bytes(staged[0]) if staged else WriteSet(0, ())
    if staged:
        written = {**{table.table_id: table.rows for table in rest.tables}, **rows_of(*staged[1:])}
    if resolved is not None and resolved.parts:
        chunks = parts.get(resolved.build_key, sum(resolved.parts))
        if isinstance(chunks, Error):
            raise chunks
        resolved = with_parts(resolved, chunks)
    prepare_bulk(engine, resolved, written, builder, rest)


@contextmanager
def prepared_entry(
    engine: Engine, resolved: ResolvedDdl | None, rows: WriteSet, announced: Builds | None
) -> Iterator[None]:
    """Finish the `announced` preparation of the entry that the block applies, or else prepare that entry now.

    Later entries wait meanwhile, but node-local commits do not.
    """
    with ExitStack() as stack:
        if announced is not None:
            stack.callback(setattr, announced, "is_awaited", False)
            announced.is_awaited = True
            while announced.is_busy:
                sleep(POLL_S)
        if (announced is None or announced.is_closed) and not engine.disk.is_closing:
            _prepare_now(engine, resolved, rows, stack.enter_context(closing(Builds(engine.jobs))))
        yield


def _prepare_now(engine: Engine, resolved: ResolvedDdl | None, rows: WriteSet, builds: Builds) -> None:
    if resolved is not None:
        builds.on_close.append(partial(engine.online_builds.pop, resolved.build_key, None))
        engine.online_builds[resolved.build_key] = builds
    builder = OnlineBuilder(builds, engine.commit_lock)
    try:
        prepare_bulk(engine, resolved, {table.table_id: table.rows for table in rows.tables}, builder, rows)
        builder.catch_up()
    except FAILURES as error:
        log.debug("the preparation of an entry failed: %s", type(error).__name__)
    except Exception:  # noqa: BLE001  # No outcome depends on a preparation, so the node must not stop.
        log.exception("the preparation of an entry failed")
        builds.close()
