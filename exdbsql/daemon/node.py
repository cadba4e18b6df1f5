"""A configured database with its ports, its cluster listener and its schedules, in a server or in an application.

Client ports are bound first, so a conflict is found before other nodes see this one. The listener runs in the
service's event loop.

At a stop, the service cancels statements, rolls back transactions and notifies clients. The node then transfers
leadership and leaves, so the others need not wait for a timeout. It can drain first (:mod:`exdbsql.server.drain`),
and then hands its homes to another voter (:mod:`exdbsql.replication.homes`).
"""

import asyncio
import logging
import secrets
import socket
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import ExitStack
from pathlib import Path
from time import monotonic, sleep
from typing import TYPE_CHECKING, Any, Final

from exdbsql.api import archive_marker, open_durable, open_in_memory, state_folder
from exdbsql.backup.information import ArchiveParams
from exdbsql.backup.salvage import back_up
from exdbsql.backup.schedule import BackupSchedule
from exdbsql.cluster.information import NodeInfo
from exdbsql.cluster.threads.waits import Wait
from exdbsql.common.address import parse_address
from exdbsql.common.machine_memory import budget_bytes, size_bytes
from exdbsql.common.schedule import Schedule, running
from exdbsql.daemon.authentication import auth_policy
from exdbsql.daemon.config import NodeConfig
from exdbsql.daemon.ignored_data import refuse_ignored_data
from exdbsql.daemon.site_schemas import SiteSchemas
from exdbsql.database.database import Database
from exdbsql.database.exchange_schedule import ExchangeSchedule
from exdbsql.database.startup_schema import load_startup_schema
from exdbsql.engine.disk.ticker import Ticker
from exdbsql.engine.history.recorder import LIMIT_BYTES
from exdbsql.engine.log.unapplied import describe
from exdbsql.schema.errors import Error
from exdbsql.server.drain import POLL_S, drain
from exdbsql.server.service import SqlService
from exdbsql.session.limits.memory_budget import MemoryBudget, row_limit

if TYPE_CHECKING:
    from exdbsql.metrics import HttpService

if sys.platform != "win32":
    import resource

log = logging.getLogger("exdbsql.server")

_LISTENER_END_S: Final = 10.0

HAND_OVER_S: Final = 15.0
"""How long a node that has drained waits for other voters to take its homes."""

FILES_BESIDE_CLIENTS: Final = 256
"""Open files that a node needs for itself: other nodes, logs, modules."""

START_TIMEOUT_S: Final = 5.0
"""How long a client's first statement on a replicated table waits while the node is not a member yet."""


class Node:
    """The constructor opens the database, and `start` serves it.

    Args:
        say: gets lines for people.
        has_sql_port: whether it listens at ``sql.listen``.
        options: passed to `open_configured`.

    Attributes:
        failure: why the node has stopped by itself, or None.
    """

    def __init__(
        self, config: NodeConfig, say: Callable[[str], None], *, has_sql_port: bool = True, **options: Any
    ) -> None:
        self.config, self._say = config, say
        self.failure: BaseException | None = None
        self.http: HttpService | None = None
        self._listening: Future[None] | None = None
        self._running = ExitStack()
        policy = auth_policy(config)
        self.database = open_configured(config, self._notify, **options)
        if self.database.replication is not None:  # clients can connect before the listener starts
            self.database.replication.node.reads.expects_listen = True
        self._schedules = list(_schedules(config, self.database))
        self.database.statistics.log_min_duration_ms = config.log.min_duration_statement
        self.database.activity.scope = config.sql.activity_scope
        self.service = SqlService(
            self.database,
            parse_address(config.sql.listen, lowest_port=0) if has_sql_port else None,
            workers=config.sql.workers,
            max_connections=config.sql.max_connections,
            frame_limit=config.sql.max_frame_size,
            server_files=config.sql.server_files,
            auth=policy,
            config_file=str(config.path.absolute()),
            settings={"idle_in_transaction_session_timeout": str(config.sql.idle_in_transaction_session_timeout)},
        )

    def start(self) -> None:
        """Open the ports, and run the listener and the schedules in the background. `stop` must follow in any case."""
        wanted = self.config.sql.max_connections
        pending = self.service.authenticator.pending
        sockets = allow_clients(wanted + pending.limit)
        pending.limit = min(pending.limit, max(sockets - wanted, sockets // 8, 1))
        self.service.max_connections = min(wanted, max(sockets - pending.limit, 1))
        self.service.start(stops_at_exit=False)
        self._start_http()
        self._greet()
        if self.database.replication is not None:
            self._listening = asyncio.run_coroutine_threadsafe(self._listen(), self.service.loop)
        self._running.enter_context(running(*self._schedules, supervisor=self.database.engine.supervisor))

    def await_listener(self) -> None:
        """Wait until the cluster port is open. Raises the error that has ended the listener instead."""
        if self.database.replication is not None and self._listening is not None:
            try:
                self.database.replication.node.await_listener()
            except Error as error:
                wait([self._listening], _LISTENER_END_S)
                raise self.failure or error from None

    @property
    def is_active(self) -> bool:
        """See :class:`~exdbsql.sharing.ownership.Server`."""
        return True

    def serve_locally(self, listener: socket.socket) -> None:
        """See :class:`~exdbsql.sharing.ownership.Server`."""
        self.service.serve_locally(listener)

    def close(self) -> None:
        """Drain and stop."""
        drained_s = 0.0
        try:
            drained_s = self.drain()
        finally:
            self.stop(drained_s)

    def stop(self, drained_s: float = 0.0) -> None:
        """End the schedules and the clients, and close the database. `drained_s` is the result of `drain`."""
        try:
            self._running.close()
            self.database.is_stopping = True
            if self.database.replication is not None:  # an entry that waits for a file can block the service's loop
                self.database.engine.disk.is_closing = True
            self.service.stop(self._close_database, drained_s)
        finally:
            self.database.close()  # The service may not have started.
            if self.http is not None:
                self.http.close()

    def drain(self, is_interrupted: Callable[[float], object] = sleep) -> float:
        """Return how long it took. A node that has never been ready needs no delay, because nothing routes to it."""
        section, replication, began = self.config.shutdown, self.database.replication, monotonic()
        delay_s = section.delay if replication is None or replication.has_synchronised else 0.0
        self.database.is_stopping = True
        for schedule in self._schedules:
            schedule.stop()
        if delay_s or self.service.links:
            self._note_drain(delay_s + section.timeout)
        if drain(self.service, delay_s, section.timeout, is_interrupted):
            self._hand_over(is_interrupted)
        return monotonic() - began

    def _hand_over(self, is_interrupted: Callable[[float], object]) -> None:
        """A thread does the work, because a commit can hang with the disk or the quorum. The stop then ends it."""
        replication, keeper = self.database.replication, self.database.home_keeper
        homes = self.database.dictionary.database_homes.values()
        if replication is None or keeper is None or all(one.node != replication.node_id for one in homes):
            return
        if replication.can_commit():
            wait, deadline = Wait(), monotonic() + HAND_OVER_S
            work = keeper.moves.hand_over, replication.node.draining_voters, wait.check
            thread = self.database.engine.supervisor.start("hand-over", *work)
            while thread.is_alive() and monotonic() < deadline and not is_interrupted(POLL_S):
                pass
            wait.cancel()

    def _note_drain(self, limit_s: float) -> None:
        self._say(f"{self._name} drains for at most {limit_s:g} s")

    def _close_database(self) -> None:
        replication = self.database.replication
        if replication is not None and replication.storage is None and replication.log.has_failed:
            self._save_rows([one.node_id for one in replication.node.status().members])
        self.database.close()
        if self._listening is not None:
            wait([self._listening], _LISTENER_END_S)

    def _save_rows(self, members: list[int]) -> None:
        """An entry that stops this in-memory node may stop all others too, and no copy of the rows would remain."""
        database = self.database
        path = _state_folder(self.config) / f"salvaged-node{database.node_id}-{secrets.token_hex(4)}.backup"
        try:
            info = back_up(database.engine, database.backups.schema, members, path)
            outcome = f"The rows up to log position {info.log_position} are saved in {path}."
        except Exception as problem:  # noqa: BLE001 - the process must still report the entry
            outcome = f"The rows could not be saved: {describe(problem)}"
        if isinstance(self.failure, Error):
            self.failure.hint = outcome

    def _start_http(self) -> None:
        section = self.config.http
        if section is None:
            return
        from exdbsql.metrics import HttpService

        self.http = HttpService(
            self.database,
            parse_address(section.listen, lowest_port=0),
            self.service.authenticator,
            allowed_hosts=section.allowed_hosts,
            allow_cleartext_passwords=section.allow_cleartext_passwords,
        )

    @property
    def _name(self) -> str:
        node_id = self.database.node_id
        return self.database.name if node_id is None else f"{self.database.name}, node {node_id},"

    def _greet(self) -> None:
        if self.service.address is not None:
            self._say(f"{self._name} serves SQL at {self.service.address}")
        if self.http is not None:
            self._say(f"{self._name} serves its status page at {self.http.url}")
        cluster = self.config.cluster
        if cluster is not None:
            self._say(f"{self._name} takes part in its cluster at {cluster.nodes[cluster.nodeId].addr}")
        clients = self.service.max_connections
        if clients < self.config.sql.max_connections:
            self._say(
                f"{self._name} accepts at most {clients} clients: the limit of open files is too low for max_connections"
            )

    async def _listen(self) -> None:
        assert self.database.replication is not None
        try:
            await self.database.replication.listen_beside(self.service.fibers)
        except BaseException as error:  # noqa: BLE001 - `failure` keeps it
            self.failure = error
        finally:
            self._listener_ended()

    def _listener_ended(self) -> None:
        if self.failure is not None:
            log.error("%s has left its cluster: %s", self._name, self.failure)

    def _notify(self, code: int, node: NodeInfo) -> None:
        self._say(f"node {node.node_id} at {node.addr} {'connected' if code == 0 else 'disconnected'}")


def _schedules(config: NodeConfig, database: Database) -> Iterator[Schedule]:
    if config.cluster is not None and not config.cluster.hub_only:
        yield SiteSchemas(database, _state_folder(config))
    for name, command, exchange in config.exchanges():
        yield ExchangeSchedule(
            database,
            name,
            command,
            interval_s=exchange.interval_s,
            tables=exchange.tables,
            nodes=exchange.nodes,
            where=exchange.where,
            database_name=exchange.database,
            **exchange.model_dump(include={"on_conflict", "role", "all_databases", "cascade"}),
        )
    section = config.backup
    if section is None:
        return
    yield BackupSchedule(
        database.backups,
        config.resolve(section.directory),
        database.name if database.node_id is None else f"{database.name}-node{database.node_id}",
        interval_s=section.interval_s,
        keep=section.keep,
        all_nodes=section.all_nodes,
    )


def open_configured(
    config: NodeConfig,
    notify: Callable[[int, NodeInfo], None] | None = None,
    *,
    schema: str | None = None,
    archive: ArchiveParams | None = None,
    is_embedded: bool = False,
) -> Database:
    """The database of a configuration, with its cluster node where it has one; nothing listens yet.

    The text `schema` and `archive` replace the configured ones. The statements of a node that `is_embedded` wait longer
    for its first quorum, because they have no other node to go to.

    Raises:
        Error: the schema or a parameter is wrong, or the settings do not fit the stored data.
    """
    name = config.database.name
    dictionary = load_startup_schema(schema or config.resolve(config.database.schema_file))
    section, cluster = config.database, config.cluster
    node_id, is_named = None if cluster is None else cluster.nodeId, section.state_dir is not None
    refuse_ignored_data(_state_folder(config), node_id, is_disk=section.is_disk, is_named=is_named)
    open_it = open_durable if section.is_disk else open_in_memory
    budget = None if section.memory is None else budget_bytes(section.memory)
    if archive is None and config.archive is not None:
        archive = config.archive.parameters(config.resolve)
    params = None if cluster is None else cluster.parameters(notify, config.resolve)
    state_dir = None if section.state_dir is None else config.resolve(section.state_dir)
    database = open_it(
        name,
        dictionary,
        params,
        state_dir,
        section.db_segment_size or (budget and row_limit(budget)),
        section.is_debug,
        section.storage_settings(),
        **({} if cluster is None or is_embedded else {"start_timeout_s": START_TIMEOUT_S}),
    )
    if budget is not None:
        database.watch.use_budget(memory := MemoryBudget(database.engine, budget))
        database.engine.disk.add_ticker(Ticker("memory", memory.tick, database.engine.supervisor))
    database.engine.history.limit_bytes = size_bytes(section.history_limit) if section.history_limit else LIMIT_BYTES
    database.finish_opening(
        archive, section.without_archive, archive_marker(name, state_dir, params, is_disk=section.is_disk)
    )
    return database


def _state_folder(config: NodeConfig) -> Path:
    section = config.database
    return state_folder(section.name, None if section.state_dir is None else config.resolve(section.state_dir))


def allow_clients(wanted: int) -> int:
    """Raise the limit of open files as needed and permitted, and return how many clients fit.

    The usual limit of 1024 is below the default `max_connections`. A node without free descriptors cannot accept its
    peers.
    """
    if sys.platform == "win32":
        return wanted
    files = wanted + FILES_BESIDE_CLIENTS
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= files:
        return wanted
    soft = files if hard == resource.RLIM_INFINITY else min(files, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    return max(soft - FILES_BESIDE_CLIENTS, soft // 2)
