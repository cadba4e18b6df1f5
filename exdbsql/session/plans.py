"""Selects the catalog that a session plans against, looks up its plans, and checks its privileges.

Most sessions use the database's catalog. A session with uncommitted DDL (:mod:`exdbsql.engine.txn.altering.catalogs`)
or temporary tables (:mod:`exdbsql.engine.ddl.temporary`) has a private catalog, and private plans for these objects.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final

from exdbsql.commands.configuration.settings import IDENTITY, Settings
from exdbsql.commands.definitions.roles import hide_passwords
from exdbsql.commands.planning.statement_cache import DdlText, PlannedStatement, StatementCache
from exdbsql.commands.statement import Control, Independent
from exdbsql.commands.syntax.control import AccessText, SetVariable, Show, Truncate
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.commands.syntax.resolution import WITH_NAMES, resolved_statement
from exdbsql.engine.ddl.rebase import follow
from exdbsql.engine.ddl.snapshot_catalog import SnapshotCatalog
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.query.binder.system.system_relations import new_source
from exdbsql.engine.query.catalog.object_names import ObjectNames
from exdbsql.engine.txn.altering.catalogs import SessionCatalog
from exdbsql.engine.txn.transaction import Transaction, goes_through_log
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, IntegrityError, NoQuorumError, ProgrammingError
from exdbsql.schema.isolation.lock_modes import ACCESS_SHARE_LOCK
from exdbsql.schema.lexer.identifiers import long_names, split_identifiers
from exdbsql.schema.lexer.stored_names import bare_name, split_name, without_prefixes
from exdbsql.schema.model.names.search_path import Names, SearchPath
from exdbsql.schema.model.objects.access import ObjectKey, Role, denied
from exdbsql.schema.model.objects.table import REPLICATED, Table
from exdbsql.schema.notices import Notice
from exdbsql.session.authorization import Authorization, redact_values, revocation
from exdbsql.session.owner import SessionOwner
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard
from exdbsql.session.transactions.transaction_block import TransactionBlock

SHORT_TEXT: Final = 4096
"""The longest text whose literals an event loop extracts."""

_PRIVATE_PATHS: Final = 8


class SessionPlans:
    """The plans of one session.

    Attributes:
        catalog: the definitions and tables that the session sees.
        statements: the statement cache for them.
        planned: the cached plans that the session may run, by text.
        path: the database and search path.
        authorization: the session's roles.
        after_planning: see `Consistency.after_planning`.
    """

    def __init__(
        self,
        database: SessionOwner,
        settings: Settings,
        block: TransactionBlock,
        guard: ConcurrencyGuard,
        notice: Callable[[str], None],
    ) -> None:
        self._notice, self._with_long_names = notice, ""
        settings.truncated = self._report_truncation
        self._database, self._engine, self._settings, self._block, self._guard = (
            database,
            database.engine,
            settings,
            block,
            guard,
        )
        self.catalog: Catalog = database.engine
        self.statements = database.statements
        self.planned = database.statements.planned
        self.path = SearchPath(default_database=database.name)
        self._provisional_role: Role | None = None
        self.log_in_again: Callable[[], None] | None = None
        """Chooses the session's database once the node has joined. Statements that depend on it wait until then."""
        self.after_planning: Callable[[str, object, Catalog], bool] = lambda *_: False
        self._old: SnapshotCatalog | None = None
        self._private: dict[tuple[SearchPath, int, int], tuple[Catalog, StatementCache]] = {}
        block.definitions_changed = self.choose_catalog
        block.dictionary = lambda: self.catalog.dictionary
        self.authorization = Authorization(self._engine, settings, block)
        settings.identity_changed = self._follow_identity
        guard.redact = self.redact
        self._object_names: ObjectNames | None = None
        guard.use_object_names(self.object_names)

    def object_names(self) -> ObjectNames:
        """The names and OIDs that the session sees now."""
        known, dictionary = self._object_names, self.catalog.dictionary
        if known is None or known.names.dictionary is not dictionary or known.names.path != self.path:
            known = self._object_names = ObjectNames(new_source(Names(dictionary, self.path)))
        return known

    def mark_provisional(self, role: Role) -> None:
        """Note that the login was checked against `role` while the node may have been behind its cluster."""
        self._provisional_role = role
        self.choose_catalog()

    def login_refusal(self) -> Error | None:
        """The error if the login is provisional, and the node's roles now refuse it. Any thread may call this."""
        role = self._provisional_role
        return None if role is None else revocation(self._engine.dictionary.access, role)

    def check_commit(self, transaction: Transaction, notifies: bool = False) -> None:
        """Before a commit through the log, make a provisional login final or raise an error."""
        if self._provisional_role is None:
            return
        replication = self._database.replication
        if replication is None or replication.is_detached:
            return
        if goes_through_log(transaction) or (notifies and not replication.notifies_locally(transaction)):
            self._database.catch_up()
            self._confirm_login(wait=True)

    def _confirm_login(self, *, wait: bool) -> None:
        """Check a provisional login against the node's roles. It becomes final once these are the cluster's.

        `wait` is for work that needs the cluster, and could otherwise take effect after the node has caught up.
        """
        if self._provisional_role is None:
            return
        if wait:
            self._database.wait_ready()
        has_caught_up = self._catch_up(wait=wait)
        if (error := self.login_refusal()) is not None:
            raise error
        if has_caught_up:
            self._provisional_role = None
            self.choose_catalog()

    def _catch_up(self, *, wait: bool) -> bool:
        """Return whether the node has the cluster's roles. With `wait`, a node with a quorum waits for them."""
        replication = self._database.replication
        if replication is None or replication.hub_only:
            return not self._database.is_joining
        if replication.is_detached or self._database.is_joining:
            return False
        if replication.node.reads.is_current():
            return True
        if wait and replication.node.can_commit():
            with suppress(NoQuorumError):  # The work may be node-local. Otherwise it fails for the same reason.
                self._database.catch_up()
                return True
        return False

    def follow_path(self) -> None:
        """Apply the settings that `SearchPath` holds. Paths that differ only in repetitions share plans."""
        schemas = tuple(dict.fromkeys(split_identifiers(self._settings.get("search_path"), ",")))
        row_security = self._settings.get("row_security") == "on"
        checks, path = self._settings.get("exdbsql.check_implied_operators") == "on", self.path
        path = path._replace(
            schemas=schemas, row_security=row_security, checks_implied_operators=checks, kind_marks="none"
        )
        if self._settings.get("synchronize_seqscans") == "off":  # A dump can restore the default kind too.
            is_usual = self._settings.get("exdbsql.default_table_kind") == "replicated"
            path = path._replace(kind_marks="some" if is_usual else "all")
        if path != self.path:
            self.use_path(path)

    def use_path(self, path: SearchPath) -> None:
        """Plan the next statements for a database and search path."""
        if len(self._private) >= _PRIVATE_PATHS:
            self._private.clear()
        self.path = self._block.given_values.path = path
        self._use_catalog()

    def require_superuser(self, what: str, *roles: str) -> None:
        """Raise 42501 unless the current role is a superuser or has the privileges of one of the predefined `roles`."""
        self._confirm_login(wait=False)
        if not self.authorization.access().has_role(self._settings.current_user, *roles):
            raise denied(f"must be {' or have privileges of '.join(('superuser', *roles))} to {what}")

    def require_privilege(self, table: Table, *privileges: str) -> None:
        """Raise 42501 unless the current role has one of the privileges."""
        self._confirm_login(wait=table.kind is REPLICATED)
        self.authorization.access().require_use(
            self._settings.current_user, ObjectKey("table", table.name), *privileges
        )

    def require_create(self, *, temporary: bool) -> None:
        """Raise 42501 unless the current role may create a temporary relation. Permanent DDL checks its schema."""
        access = self.authorization.access()
        if temporary and self._settings.is_restricted:
            raise denied("cannot create temporary object within security-restricted operation")
        if temporary:
            access.require(self._settings.current_user, ObjectKey("database", self.path.database), "TEMPORARY")

    def redact(self, error: Error) -> None:
        """Remove from an error passwords, stored names and the row values that the current role may not read.

        Call this before a rollback or the end of a routine restores another role. Each further call can only hide more.
        """
        if error.statement and "password" in error.statement.lower():
            hide_passwords(error)
        error.statement, error.position = _with_own_names(error.statement, error.position)
        error.internal_query, error.internal_position = _with_own_names(error.internal_query, error.internal_position)
        redact_values(error, self.catalog.dictionary, self.path.database, self._settings.current_user)
        if isinstance(error, IntegrityError) and not error.is_raised:
            error.schema = error.schema or (error.table and split_name(error.table)[1])
            error.table, error.constraint = (name and bare_name(name) for name in (error.table, error.constraint))

    def _follow_identity(self) -> None:
        values = self._block.given_values
        values.current_user, values.session_user = self._settings.current_user, self._settings.session_user
        values.outdate_constants()
        self.use_path(self.path._replace(user=values.current_user))

    def choose_catalog(self) -> None:
        """Plan the next statements against what the transaction sees."""
        self._private.clear()
        self._use_catalog()

    def _use_catalog(self) -> None:
        transaction = self._block.transaction
        private = None if transaction is None else transaction.catalog
        temporary = self._block.temporary_catalog
        if self._old is not None and self._old.transaction is not transaction:
            self._old, self._block.has_old_tables = None, False
        shared = self._database.statements.for_path(self.path, self._guard.date_style)
        if private is None and temporary is None and self._old is None:
            self.catalog, self.statements = self._engine, shared
        else:
            key = self.path, id(private), id(temporary)
            if key not in self._private:  # a routine may switch the role or the search path in each call
                below = private or self._old or self._engine
                catalog = below if temporary is None else SessionCatalog(below, temporary)
                self._private[key] = catalog, shared.for_catalog(catalog)
            self.catalog, self.statements = self._private[key]
        # A private catalog does not follow a concurrent REVOKE, so each of its statements is authorized anew.
        identity = self.authorization.identity
        if self._provisional_role or self.log_in_again or (identity is not None and private is not None):
            self.planned = {}
        else:
            self.planned = self.statements.planned if identity is None else self.statements.authorized(identity)

    def use_earlier_versions(self, transaction: Transaction, tables: Iterable[str]) -> None:
        """Plan the next statements for the versions of these tables that the snapshot sees. Raises ConflictError."""
        if self._old is None:
            self._old, self._block.has_old_tables = SnapshotCatalog(transaction), True
            self.choose_catalog()
        self._old.add(tables)

    def follow_ddl(self) -> None:
        """With waiting locks, let a transaction with DDL see the DDL that others have committed."""
        transaction = self._block.transaction
        if transaction is None or transaction.catalog is None or not transaction.takes_locks or self._block.failed:
            return
        if transaction.catalog.base is not self._engine.dictionary and not self._block.has_outer_statement():
            if (host := transaction.given_values.host) is not None:
                host.release_tables()
            follow(self._engine, transaction, transaction.catalog)
            self.choose_catalog()

    def of_known_shape(self, sql: str) -> PlannedStatement | None:
        """The authorized plan of a short text that differs from a planned one only in its literals, or None."""
        if self._provisional_role or self.log_in_again or self.catalog is not self._engine:
            return None  # see `choose_catalog`
        try:
            if len(sql) > SHORT_TEXT or self._database.is_joining:
                return None
            planned: PlannedStatement | None = self._guard.in_own_context(self.statements.of_known_shape, sql)
            if planned is not None and (identity := self.authorization.identity) is not None:
                self.authorization.authorize(planned)
                self.statements.note_authorized(identity, sql, planned)
        except Exception:  # noqa: BLE001 - `prepare` reports it
            return None
        return planned

    def known_plan(self, sql: str) -> PlannedStatement | None:
        """Return the plan of a text if it needs no planning. This is for scheduling, and checks no privileges."""
        if self._provisional_role:
            return None  # `_confirm_login` may block
        planned = self.planned.get(sql)
        if planned is None and len(sql) <= SHORT_TEXT and not self._guard.running.thread:
            with suppress(Exception):  # running the statement reports it
                planned = self._guard.in_own_context(self.statements.find_shape, sql)
        return planned

    def current(self, sql: str, parameters: Any = None) -> PlannedStatement | Control | DdlText:
        """Like `prepare`, but quick for a cached plan."""
        planned = self.planned.get(sql)
        is_current = planned is not None and planned.dictionary is self.catalog.dictionary
        return planned if planned is not None and is_current else self.prepare(sql, parameters)

    def try_plan(self, sql: str, parameters: Any) -> object:
        """Like `prepare`, but an invalid text gives None and does not fail the transaction."""

        def look_up(sql: str, parameters: Any) -> object:
            try:
                return self._look_up(sql, parameters)
            except ProgrammingError:
                self._guard.running.shield()
                return None

        return self._guard.run_guarded(look_up, sql, parameters)

    def check_preparable(self, sql: str, typed_sql: str) -> tuple[str, PlannedStatement]:
        """Plan a text for PREPARE, so that its errors are found now. A utility statement raises 42601.

        `typed_sql` casts the placeholders to their declared types, which ``$1 + $2`` needs. The text that has the plan
        is returned with it.
        """
        text, found = self._guard.run_guarded(self._look_up_either, sql, typed_sql)
        if not isinstance(found, PlannedStatement):
            raise ProgrammingError(
                "only queries and statements that change rows can be prepared", sqlstate=states.SYNTAX_ERROR
            )
        return text, found

    def _look_up_either(self, sql: str, typed_sql: str) -> tuple[str, PlannedStatement | Control | DdlText]:
        try:
            return sql, self._look_up(sql, None)
        except ProgrammingError as error:
            if typed_sql == sql or error.sqlstate == states.SYNTAX_ERROR:
                raise
        return typed_sql, self._look_up(typed_sql, None)

    def prepare(self, sql: str, parameters: Any = None) -> PlannedStatement | Control | DdlText:
        """Look up or plan; an error here fails the transaction just as one of the running statement does."""
        found: PlannedStatement | Control | DdlText = self._guard.run_guarded(self._look_up_current, sql, parameters)
        return found

    def _look_up_current(self, sql: str, parameters: Any) -> PlannedStatement | Control | DdlText:
        """A session may have postponed its wait for the newest definitions. A plan is checked again when it runs."""
        try:
            found = self._look_up_authorized(sql, parameters)
        except NoQuorumError:  # The statement has had its wait.
            raise
        except Error:
            self._guard.running.shield()
            if not self.after_planning(sql, None, self.catalog):
                raise
        else:
            if isinstance(found, PlannedStatement) or not self.after_planning(sql, found, self.catalog):
                return found
        return self._look_up_authorized(sql, parameters)

    def _look_up(
        self, sql: str, parameters: Any, has_waited: bool = False, locked: tuple[int, ...] = ()
    ) -> PlannedStatement | Control | DdlText:
        """A node that has yet to join its cluster waits here before it touches a replicated table, and before it says that there is no such
        table or column: the others may have it. Until then statements are not kept, so that later ones pass without a question.
        """
        keep = has_waited or not self._database.is_joining
        if keep and self.log_in_again is not None:
            self.log_in_again()
            self.log_in_again = None
            self.choose_catalog()
        self.follow_ddl()
        running, dictionary = self._guard.running, self.catalog.dictionary
        running.allow()
        try:
            found = self._prepare(sql, keep, parameters)
            if isinstance(found, WITH_NAMES):
                found = self.resolved(found)
            missing = "" if keep else self._missing_object(found)
        except ProgrammingError as error:
            if error.sqlstate == states.SYNTAX_ERROR:
                raise
            self._block.check_not_failed()  # what is missing now may come back with the rollback
            running.shield()
            # A migration may be about to add what is missing.
            if self._block.locks.waits and error._table_ids not in ((), locked):
                self._block.locks.lock_weakly(frozenset((table, ACCESS_SHARE_LOCK) for table in error._table_ids))
                self.follow_ddl()
                if self.catalog.dictionary is not dictionary:
                    return self._look_up(sql, parameters, has_waited, error._table_ids)
            if keep:
                raise
            missing = error.message
        running.shield()
        if missing:
            self._wait_for_definitions(missing)
            return self._look_up(sql, parameters, has_waited=True)
        awaits_database = self.log_in_again is not None and not isinstance(found, Independent | SetVariable | Show)
        if awaits_database or (not keep and self._would_show_empty_catalog(found)):
            self._database.wait_ready()
            return self._look_up(sql, parameters, has_waited=True)
        if isinstance(found, PlannedStatement) and found.uses_replicated or self._may_read_diverged_rows(found):
            self._database.wait_ready()
        return found

    def _would_show_empty_catalog(self, found: PlannedStatement | Control | DdlText) -> bool:
        """Whether a joining node must wait before it lists definitions. A migration would take them for the cluster's.

        Without ``founding = "all"``, the node lists those of its start-up schema.
        """
        replication = self._database.replication
        if replication is None or not replication.founds_with_all or replication.has_diverged:
            return False
        if isinstance(found, Show):
            return found.words[:1] in (("tables",), ("indexes",), ("index",), ("columns",), ("create",))
        return isinstance(found, PlannedStatement) and found.statement.reads_definitions()

    def _may_read_diverged_rows(self, found: PlannedStatement | Control | DdlText) -> bool:
        """Whether a diverged node must refuse a COPY or a routine call. No plan lists the tables that these read."""
        replication = self._database.replication
        if replication is None or not replication.has_diverged:
            return False
        if self._database.engine.health.is_suspended:  # it has started from damaged files, so all tables are in doubt
            return isinstance(found, PlannedStatement | Copy)
        if isinstance(found, Copy) and found.table:
            store = self.catalog.tables.get(found.table)
            return store is not None and store.kind is REPLICATED
        return isinstance(found, PlannedStatement) and found.statement.calls_routines

    def resolved(self, statement: Control) -> Control:
        """A utility statement with stored names."""
        return resolved_statement(statement, Names(self.catalog.dictionary, self.path))

    def _prepare(self, sql: str, keep: bool, parameters: Any) -> PlannedStatement | Control | DdlText:
        """Call `StatementCache.prepare`, and report truncated names. A protocol may prepare one statement repeatedly."""
        truncated: dict[str, str] = {}
        token = long_names.set(None if sql is self._with_long_names else truncated)
        try:
            return self.statements.prepare(sql, keep=keep, parameters=parameters)
        finally:
            long_names.reset(token)
            for name, short in truncated.items():
                self._with_long_names = sql
                self._report_truncation(name, short)

    def _report_truncation(self, name: str, short: str) -> None:
        self._notice(Notice(f'NOTICE: identifier "{name}" will be truncated to "{short}"', states.NAME_TOO_LONG))

    def _look_up_authorized(self, sql: str, parameters: Any) -> PlannedStatement | Control | DdlText:
        found = self._look_up(sql, parameters)
        if self._provisional_role:
            writes_rows = isinstance(found, PlannedStatement) and found.writes_replicated
            self._confirm_login(wait=writes_rows or isinstance(found, (DdlText, AccessText)))
            found = self._look_up(sql, parameters)  # the catalog may have changed
            self._confirm_login(wait=False)
        identity = self.authorization.identity
        if isinstance(found, PlannedStatement) and (identity is not None or found.is_denied):
            self._block.check_not_failed()
            self.authorization.authorize(found)
            self.statements.note_authorized(identity, sql, found)
        return found

    def _missing_object(self, found: PlannedStatement | Control | DdlText) -> str:
        """The message for a missing table or role in COPY, TRUNCATE or SET ROLE, which have no plan; else ""."""
        if isinstance(found, SetVariable) and found.name in IDENTITY and found.value not in (None, "none"):
            return "" if found.value in self.catalog.dictionary.access.roles else f'role "{found.value}" does not exist'
        names = found.tables if isinstance(found, Truncate) else (found.table,) if isinstance(found, Copy) else ()
        missing = [name for name in names if name and name not in self.catalog.tables]
        return f'relation "{missing[0]}" does not exist' if missing else ""

    def _wait_for_definitions(self, missing: str) -> None:
        """Until this node knows what its cluster has; `missing` is what it would say now."""
        try:
            self._database.wait_ready()
        except NoQuorumError as error:
            error.hint = f"This node may not have received the definition yet: {missing}."
            raise


def _with_own_names(text: str | None, position: int | None) -> tuple[str | None, int | None]:
    """A text without the prefixes of stored names, and the same position in it."""
    if text is None or (shown := without_prefixes(text)) == text:
        return text, position
    return shown, position and len(without_prefixes(text[:position]))
