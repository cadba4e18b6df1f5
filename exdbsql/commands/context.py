"""The interfaces through which utility statements use their session and database."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.values.object_names import Resolver

if TYPE_CHECKING:
    from exdbsql.backup.source import BackupSource
    from exdbsql.commands.configuration.settings import Settings
    from exdbsql.commands.open_cursor import OpenCursor
    from exdbsql.commands.planning.statement_cache import PlannedStatement, StatementCache
    from exdbsql.commands.syntax.control import Modes
    from exdbsql.commands.syntax.prepared_syntax import Prepare
    from exdbsql.common.result import Answer, Parameters
    from exdbsql.engine.database import Database as Engine
    from exdbsql.engine.durability.storage import Storage
    from exdbsql.engine.mvcc.tables.catalog import Catalog
    from exdbsql.engine.mvcc.tables.table import StoredTable
    from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
    from exdbsql.engine.txn.session_sequences import SessionValues
    from exdbsql.engine.txn.transaction import Transaction
    from exdbsql.replication.durability.node_storage import NodeStorage
    from exdbsql.replication.home_keeper import HomeKeeper
    from exdbsql.replication.replicator import Replication
    from exdbsql.replication.system_keeper import SystemKeeper
    from exdbsql.schema.isolation.lock_modes import TableLocks
    from exdbsql.schema.model.dictionary import Dictionary
    from exdbsql.schema.model.objects.table import Table
    from exdbsql.schema.model.statements.ddl_statements import AlterDatabase, CreateDatabase, DdlStatement, DropDatabase


class CommandModes(Protocol):
    """The isolation level and access mode of a session."""

    isolation_name: str
    read_only: bool

    def choose_for_session(self, modes: Modes, *, in_transaction: bool) -> None:
        """Set the default modes of later transactions."""

    def shown(self, name: str) -> str:
        """The value of a setting such as `transaction_isolation`."""

    def of_setting(self, name: str, value: str | None) -> Modes:
        """The modes that a value of such a setting selects."""


class CommandBlock(Protocol):
    """The transaction block of a session."""

    definitions_changed: Callable[[], None]
    autocommitting: bool
    failed: bool
    cursors: dict[str, OpenCursor]
    given_values: SessionValues
    transaction: Transaction | None

    @property
    def temporary_catalog(self) -> PrivateCatalog | None:
        """The temporary tables that the session sees."""

    @property
    def modes(self) -> CommandModes:
        """The modes of the current or next transaction."""

    @property
    def is_open(self) -> bool:
        """Whether a transaction is open."""

    @property
    def has_writes(self) -> bool:
        """Whether the transaction has written."""

    @property
    def has_savepoints(self) -> bool:
        """Whether the transaction has savepoints."""

    def begin(self, modes: Modes) -> None:
        """Open an explicit transaction block."""

    def open_for_setting(self) -> None:
        """Begin the transaction of a setting that ends with it."""

    def rollback(self) -> None:
        """Roll back the transaction."""

    def fail(self) -> None:
        """Mark the transaction as failed."""

    def check_writable(self, what: str) -> None:
        """Raise an error if the transaction is read-only."""

    def set_modes(self, modes: Modes) -> None:
        """Execute SET TRANSACTION."""

    @property
    def is_implicit(self) -> bool:
        """Whether the transaction ends with the running statement of the client."""

    def savepoint(self, transaction: Transaction | None) -> Any:
        """The argument for `go_back`."""

    def go_back(self, transaction: Transaction | None, savepoint: Any) -> None:
        """Undo the changes, locks, settings and cursors since a savepoint."""

    def set_savepoint(self, name: str) -> None:
        """Execute SAVEPOINT."""

    def release(self, name: str) -> None:
        """Execute RELEASE SAVEPOINT."""

    def rollback_to(self, name: str) -> None:
        """Execute ROLLBACK TO SAVEPOINT."""


class CommandCoordination(Protocol):
    """The table locks, advisory locks and notifications of a session."""

    waits: bool

    def run_ddl(self, transaction: Transaction, work: Callable[[], object], command: str = "") -> None:
        """Run the row work of a transaction's DDL. A cancellation or `statement_timeout` may interrupt it."""

    @property
    def meets_locks(self) -> bool:
        """Whether this session takes waiting locks, or another one may hold some."""

    @property
    def has_read(self) -> bool:
        """Whether a statement of the transaction may have used a table."""

    def lock_weakly(self, wanted: TableLocks) -> bool:
        """Take weak table locks."""

    def lock_deferred_tables(self, transaction: Transaction) -> None:
        """Lock the tables of the deferred foreign key checks."""

    def lock_deferred(self, transaction: Transaction) -> None:
        """Take the row locks of the deferred checks."""

    def lock_table(self, transaction: Transaction | None, store: StoredTable, mode: int, waits: bool) -> bool:
        """Lock a table, or return False."""

    def await_table(self, table_id: int, mode: int, waits: bool) -> bool:
        """Lock a table and release it. Return False if it is busy, or has been dropped."""

    def await_writers(self, table_id: int) -> None:
        """Wait for the transactions that are writing to a table. New writers do not wait."""

    def verify(self) -> None:
        """Raise an error if the session has lost a lock."""

    def notify(self, channel: str, payload: str) -> None:
        """Execute NOTIFY."""

    def listen(self, channel: str, listens: bool) -> None:
        """Execute LISTEN or UNLISTEN."""

    def reset(self) -> None:
        """Release the advisory locks and stop listening."""


class CommandSession(Protocol):
    """The session that executes a utility statement."""

    engine: Engine
    settings: Settings
    prepared: dict[str, Prepare]
    may_use_files: bool
    history_bytes: int | None

    @property
    def database(self) -> CommandDatabase:
        """The database of the session."""

    @property
    def block(self) -> CommandBlock:
        """The transaction block."""

    @property
    def coordination(self) -> CommandCoordination:
        """The locks and notifications."""

    @property
    def dictionary(self) -> Dictionary:
        """The definitions that the session sees."""

    @property
    def permanent_dictionary(self) -> Dictionary:
        """The same without temporary relations."""

    @property
    def catalog(self) -> Catalog:
        """The catalog that the session plans against."""

    @property
    def tables(self) -> Mapping[str, StoredTable]:
        """The tables that the session sees."""

    def run(self, sql: str, parameters: Parameters = None) -> Answer:
        """Execute one statement."""

    def open_query(self, sql: str, parameters: Parameters, planned: PlannedStatement | None = None) -> Answer:
        """Like `run`, for a cursor. In a transaction block, a query with effects or settings computes no row yet.

        `planned` runs without a check of privileges. If DDL has outdated it, this raises DefinitionsChanged.
        """

    def notice(self, text: str, level: str = "") -> None:
        """Queue a notice for the client."""

    def record_copy(self, rows: int) -> None:
        """Add a finished COPY FROM STDIN to the statistics."""

    def require_superuser(self, what: str, *roles: str) -> None:
        """Raise 42501 unless the current role is a superuser or has the privileges of one of the predefined `roles`."""

    def require_privilege(self, table: Table, *privileges: str) -> None:
        """Raise 42501 unless the current role has one of the privileges."""

    @property
    def names(self) -> Names:
        """The definitions under the session's search path."""

    def require_create(self, *, temporary: bool) -> None:
        """Raise 42501 unless the current role may create a relation."""

    def object_names(self) -> Resolver:
        """The names and OIDs that the session sees now."""

    def plan(self, sql: str, parameters: Parameters = None, *, will_run: bool = True) -> PlannedStatement:
        """Plan a query or a data-modifying statement. `parameters` give the types that the text leaves open."""

    def try_plan(self, sql: str, parameters: Parameters) -> object:
        """The plan of a text, or None if it is invalid. Privileges are not checked."""

    def plan_query(self, sql: str, parameters: Parameters = None, *, will_run: bool = True) -> PlannedStatement:
        """Plan a query."""

    def check_preparable(self, sql: str, typed_sql: str) -> tuple[str, PlannedStatement]:
        """Plan the statement of PREPARE, or else its text with casts. Return the text that has the plan."""

    def check_may_run(self, planned: PlannedStatement) -> None:
        """Raise an error if the statement cannot run in the current state."""

    def is_logged(self, sql: str, parameters: Parameters = None) -> bool:
        """Whether the statement commits through the replicated log."""

    def run_batch(self, planned: PlannedStatement, rows: Sequence[Any], call: Callable[[Transaction, Any], Any]) -> int:
        """Run a function of the rows as one statement and return its row count."""

    def run_nested(
        self,
        transaction: Transaction,
        planned: PlannedStatement,
        values: tuple[Any, ...],
        call: Callable[[Transaction, Any], Any] | None = None,
    ) -> Any:
        """Run a plan within the running statement, or `call` in its place."""

    def lock_tables(self, wanted: Mapping[int, int], names: Mapping[str, int] | None = None) -> None:
        """With waiting locks, lock tables by id, and relations and types by name."""

    def check_roles(self) -> object:
        """Raise an error if the session has lost its roles."""

    def check_database_statement(self, statement: CreateDatabase | AlterDatabase | DropDatabase) -> None:
        """Raise an error if this session cannot run the statement now."""

    def run_cancellable(self, work: Callable[..., Any], *arguments: Any) -> Any:
        """Run a cancellable function under the concurrency guard."""

    def perform(self, change: Callable[[Transaction], None], *, replicated: bool = True) -> None:
        """Apply a change as one atomic statement."""

    def run_as_transaction[T](self, work: Callable[[], T]) -> T:
        """In autocommit, run the steps of `work` in one transaction, and again after a conflict."""

    def enter_statement(self, *, replicated: bool) -> Transaction:
        """Return the transaction for a new statement."""

    def import_snapshot(self, identifier: str) -> None:
        """Execute SET TRANSACTION SNAPSHOT."""

    def commit(self) -> None:
        """Commit the open transaction."""

    def fire_deferred(self, transaction: Transaction, at_commit: bool = True) -> None:
        """Fire the deferred triggers, or those that are no longer deferred."""

    def renew(self) -> None:
        """Release the snapshot of a transaction that has not written."""

    def forget_plans(self) -> None:
        """Discard cached plans."""


class CommandDatabase(Protocol):
    """The database in which a utility statement runs."""

    name: str
    engine: Engine
    statements: StatementCache
    replication: Replication | None
    backups: BackupSource
    system_keeper: SystemKeeper
    home_keeper: HomeKeeper | None
    storage: Storage | NodeStorage | None

    def open_session(self) -> Any:
        """Open a session of the built-in superuser."""

    def commit_ddl(self, statement: DdlStatement) -> None:
        """Commit a statement in a session of its own."""

    def rehearse(self, transaction: Transaction) -> None:
        """Build the tables and indexes of a transaction's DDL on all nodes, ahead of its commit."""

    def catch_up(self) -> None:
        """Wait until this node has applied what is committed on any node."""

    def require_quorum(self) -> None:
        """Raise an error if the node cannot write to replicated tables."""

    def follow_early_data(self) -> None:
        """Pass the node's early data setting to all sessions."""

    def sessions_with_writes(self, *, other_than: object) -> int:
        """Count the other sessions that have uncommitted writes."""
