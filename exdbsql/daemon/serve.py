"""``exdbsql serve``: runs a node's cluster listener and SQL service.

Client ports are bound first, so a conflict is found before other nodes see this one. The listener runs in the
service's event loop. If it ends (duplicate node id, different dictionary, stopped cluster), the process exits with the
reason.

At a stop, the service cancels statements, rolls back transactions and notifies clients. The node then transfers
leadership and leaves, so the others need not wait for a timeout. On SIGTERM it first drains (drain.py), until any other
reason to stop arrives.
"""

import asyncio
import os
import secrets
import signal
import sys
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, wait
from contextlib import suppress
from pathlib import Path
from queue import Empty, SimpleQueue
from time import monotonic
from types import FrameType
from typing import TYPE_CHECKING, Final

from exdbsql.api import archive_marker, open_durable, open_in_memory, state_folder
from exdbsql.backup.salvage import back_up
from exdbsql.backup.schedule import BackupSchedule
from exdbsql.cluster.information import NodeInfo
from exdbsql.common.address import Address, parse_address
from exdbsql.common.machine_memory import budget_bytes, size_bytes
from exdbsql.common.platforms import require_unix
from exdbsql.common.schedule import Schedule, running
from exdbsql.daemon.authentication import auth_policy
from exdbsql.daemon.config import NodeConfig
from exdbsql.daemon.drain import drain
from exdbsql.daemon.ignored_data import refuse_ignored_data
from exdbsql.daemon.log_writer import Output
from exdbsql.daemon.signals import handling_stop_signals
from exdbsql.daemon.site_schemas import SiteSchemas
from exdbsql.database.database import Database
from exdbsql.database.exchange_schedule import ExchangeSchedule
from exdbsql.database.startup_schema import load_startup_schema
from exdbsql.engine.disk.ticker import Ticker
from exdbsql.engine.history.recorder import LIMIT_BYTES
from exdbsql.engine.log.unapplied import describe
from exdbsql.schema.errors import DuplicateNodeIdError, Error
from exdbsql.schema.files.shortages import waiting_imports
from exdbsql.schema.memory.allocator import use_one_arena
from exdbsql.schema.memory.collector import short_collections
from exdbsql.schema.threads.switch_interval import switch_interval
from exdbsql.server.service import SqlService
from exdbsql.session.limits.memory_budget import MemoryBudget, row_limit

if TYPE_CHECKING:
    from exdbsql.metrics import HttpService

if sys.platform != "win32":
    import resource

SWITCH_INTERVAL_S: Final = 0.0002
"""How long a pool thread may hold the GIL while the event loop waits. A short statement waits for it three times."""

FILES_BESIDE_CLIENTS: Final = 256
"""Open files that a node needs for itself: other nodes, logs, modules."""

START_TIMEOUT_S: Final = 5.0
"""How long a client's first statement on a replicated table waits while the node is not a member yet."""


Greeting = Callable[[Address], Iterable[str]]
Initializer = Callable[["NodeProcess"], None]


def serve(
    config: NodeConfig,
    *,
    say: Callable[[str], None] | None = None,
    greeting: Greeting | None = None,
    initialize: Initializer | None = None,
    until_eof: bool = False,
) -> None:
    """Run a node until SIGTERM, SIGINT or SIGHUP, or until the cluster is stopped. Call it in the main thread.

    Args:
        config: what :func:`~exdbsql.daemon.config.load_config` gave.
        say: gets lines for people; standard output where it is None.
        greeting: returns further start-up lines, given the bound SQL address.
        initialize: runs in a thread once the ports are open. ``/ready`` fails until it returns, and its error stops
            the node.
        until_eof: also stop when standard input closes. A pipe closes even if its writer is killed.

    Raises:
        Error: the node cannot start or go on: a schema with a mistake, a port in use, an id that is taken, another
            dictionary than the cluster's. The message says which.
    """
    require_unix("a server")
    use_one_arena()
    with short_collections():
        if say is not None:
            NodeProcess(config, say, greeting, initialize).run(until_eof)
            return
        with Output(as_json=config.log.format == "json") as output:
            NodeProcess(config, output.say, greeting, initialize).run(until_eof)


class NodeProcess:
    """The parts of a running node."""

    def __init__(
        self,
        config: NodeConfig,
        say: Callable[[str], None],
        greeting: Greeting | None = None,
        initialize: Initializer | None = None,
    ) -> None:
        self._config = config
        self._initializer = initialize
        self._greeting = greeting
        self._say = say
        # An Event has a lock, on which a signal that comes beside another one would wait for ever.
        self._end: SimpleQueue[int | None] = SimpleQueue()
        """The reasons to stop: the number of a signal, or None."""
        self._is_signalled = False
        self._failure: BaseException | None = None
        self._listening: Future[None] | None = None
        self.http: HttpService | None = None
        policy = auth_policy(config)
        self.database = open_configured(config, self._notify)
        if self.database.replication is not None:  # clients can connect before the listener starts
            self.database.replication.node.reads.expects_listen = True
        self._schedules = list(_schedules(config, self.database))
        self.database.statistics.log_min_duration_ms = config.log.min_duration_statement
        self.database.activity.scope = config.sql.activity_scope
        self.service = SqlService(
            self.database,
            parse_address(config.sql.listen, lowest_port=0),
            workers=config.sql.workers,
            max_connections=config.sql.max_connections,
            frame_limit=config.sql.max_frame_size,
            server_files=config.sql.server_files,
            auth=policy,
            config_file=str(config.path.absolute()),
            settings={"idle_in_transaction_session_timeout": str(config.sql.idle_in_transaction_session_timeout)},
        )
        self.service.authenticator.is_initializing = initialize is not None

    def run(self, until_eof: bool = False) -> None:
        """Serve until the end; see :func:`serve`."""
        if until_eof:
            self.database.engine.supervisor.start("input", self._stop_at_eof)
        try:
            switch_interval.lower(self, SWITCH_INTERVAL_S)
            with waiting_imports(self.database.engine.disk.can_stall):
                self._serve()
        finally:
            switch_interval.restore(self)
            if self.http is not None:
                self.http.close()

    def _serve(self) -> None:
        wanted = self._config.sql.max_connections
        pending = self.service.authenticator.pending
        sockets = allow_clients(wanted + pending.limit)
        pending.limit = min(pending.limit, max(sockets - wanted, sockets // 8, 1))
        self.service.max_connections = min(wanted, max(sockets - pending.limit, 1))
        drained_s = 0.0
        with handling_stop_signals(self._stop_on_signal):
            self.service.start()
            try:
                self._start_http()
                self._greet()
                if self.database.replication is not None:
                    self._listening = asyncio.run_coroutine_threadsafe(self._listen(), self.service.loop)
                if self._initializer is not None:
                    self.database.engine.supervisor.start("initialization", self._initialize, self._initializer)
                with running(*self._schedules, supervisor=self.database.engine.supervisor):
                    if self._wait_for_end() == signal.SIGTERM and not self.service.authenticator.is_initializing:
                        drained_s = self._drain()
            finally:
                self.database.is_stopping = True
                if self.database.replication is not None:  # an entry that waits for a file can block the service's loop
                    self.database.engine.disk.is_closing = True
                self.service.stop(self._close_database, drained_s)
        # After this error, a joining node would start again, and the signal would be lost.
        if self._failure is not None and not (self._is_signalled and isinstance(self._failure, DuplicateNodeIdError)):
            raise self._failure
        self._say(f"{self._name} has stopped")

    def _drain(self) -> float:
        """Return how long it took. A node that has never been ready needs no delay, because nothing routes to it."""
        section, replication, began = self._config.shutdown, self.database.replication, monotonic()
        delay_s = section.delay if replication is None or replication.has_synchronised else 0.0
        self.database.is_stopping = True
        for schedule in self._schedules:
            schedule.stop()
        if delay_s or self.service.links:
            limit_s = delay_s + section.timeout
            self._say(f"{self._name} drains for at most {limit_s:g} s; a second signal stops it at once")
        drain(self.service, delay_s, section.timeout, self._is_ended_within)
        return monotonic() - began

    def _is_ended_within(self, timeout_s: float) -> bool:
        with suppress(Empty):
            self._end.get(timeout=timeout_s)
            return True
        return False

    def _close_database(self) -> None:
        replication = self.database.replication
        if replication is not None and replication.storage is None and replication.log.has_failed:
            self._save_rows([one.node_id for one in replication.node.status().members])
        self.database.close()
        if self._listening is not None:
            wait([self._listening], 10.0)

    def _save_rows(self, members: list[int]) -> None:
        """An entry that stops this in-memory node may stop all others too, and no copy of the rows would remain."""
        database = self.database
        path = _state_folder(self._config) / f"salvaged-node{database.node_id}-{secrets.token_hex(4)}.backup"
        try:
            info = back_up(database.engine, database.backups.schema, members, path)
            outcome = f"The rows up to log position {info.log_position} are saved in {path}."
        except Exception as problem:  # noqa: BLE001 - the process must still report the entry
            outcome = f"The rows could not be saved: {describe(problem)}"
        if isinstance(self._failure, Error):
            self._failure.hint = outcome

    def _start_http(self) -> None:
        section = self._config.http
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

    def _initialize(self, initialize: Initializer) -> None:
        try:
            initialize(self)
        except Exception as error:  # noqa: BLE001 - it ends the process, which raises it
            if not self.service.is_stopping:
                self._failure = error
                self._end.put(None)
        else:
            self.service.authenticator.is_initializing = False

    @property
    def _name(self) -> str:
        node_id = self.database.node_id
        return self.database.name if node_id is None else f"{self.database.name}, node {node_id},"

    def _greet(self) -> None:
        self._say(f"{self._name} serves SQL at {self.service.address}")
        if self.http is not None:
            self._say(f"{self._name} serves its status page at {self.http.url}")
        cluster = self._config.cluster
        if cluster is not None:
            self._say(f"{self._name} takes part in its cluster at {cluster.nodes[cluster.nodeId].addr}")
        clients = self.service.max_connections
        if clients < self._config.sql.max_connections:
            self._say(
                f"{self._name} accepts at most {clients} clients: the limit of open files is too low for max_connections"
            )
        if self._greeting is not None and isinstance(self.service.address, Address):
            for line in self._greeting(self.service.address):
                self._say(line)

    async def _listen(self) -> None:
        assert self.database.replication is not None
        try:
            await self.database.replication.listen_beside(self.service.fibers)
        except BaseException as error:  # noqa: BLE001 - whatever it is, it ends the process, which raises it
            self._failure = error
        finally:
            self._end.put(None)

    def _wait_for_end(self) -> int | None:
        while True:
            with suppress(Empty):  # a bound, because a wait without one holds signals up on some systems
                return self._end.get(timeout=1.0)

    def _stop_on_signal(self, number: int, frame: FrameType | None) -> None:
        self._is_signalled = True
        self._end.put(number)

    def _stop_at_eof(self) -> None:
        with suppress(OSError):
            while os.read(0, 4096):
                pass
        self._end.put(None)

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


def open_configured(config: NodeConfig, notify: Callable[[int, NodeInfo], None] | None = None) -> Database:
    """The database of a configuration, with its cluster node where it has one; nothing listens yet.

    Raises:
        Error: the schema or a parameter is wrong, or the settings do not fit the stored data.
    """
    name = config.database.name
    dictionary = load_startup_schema(config.resolve(config.database.schema_file))
    section, cluster = config.database, config.cluster
    node_id, is_named = None if cluster is None else cluster.nodeId, section.state_dir is not None
    refuse_ignored_data(_state_folder(config), node_id, is_disk=section.is_disk, is_named=is_named)
    open_it = open_durable if section.is_disk else open_in_memory
    budget = None if section.memory is None else budget_bytes(section.memory)
    archive = None if config.archive is None else config.archive.parameters(config.resolve)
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
        **({} if cluster is None else {"start_timeout_s": START_TIMEOUT_S}),
    )
    if budget is not None:
        database.watch.budget = MemoryBudget(database.engine, budget)
        database.engine.disk.add_ticker(Ticker("memory", database.watch.budget.tick, database.engine.supervisor))
    database.engine.history.limit_bytes = size_bytes(section.history_limit) if section.history_limit else LIMIT_BYTES
    database.start_archive(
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
