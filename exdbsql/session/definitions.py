"""Selects the catalog that a session plans against, and executes DDL.

Most sessions use the database's catalog. A session with uncommitted DDL (:mod:`exdbsql.engine.txn.catalogs`) or
temporary tables (:mod:`exdbsql.engine.ddl.temporary`) has a private catalog and private plans.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from threading import get_ident
from typing import Any, Final

from exdbsql.commands.control import Control, Truncate
from exdbsql.commands.copy.statement import Copy
from exdbsql.commands.resolution import WITH_NAMES, resolved_statement
from exdbsql.commands.roles import AccessText, hide_passwords
from exdbsql.commands.statement_cache import DdlText, PlannedStatement, StatementCache
from exdbsql.commands.truncate import named_table
from exdbsql.common.interface import SessionInterface
from exdbsql.engine.ddl.new_columns import needs_transaction
from exdbsql.engine.ddl.temporary import for_temporary
from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.query.definitions.date_literals import converting_in_session
from exdbsql.engine.query.functions.user_functions import UserFunctions
from exdbsql.engine.txn.catalogs import SessionCatalog
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.stored_names import bare_name, split_name
from exdbsql.schema.changes.ownership import authorize_ddl
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import DataError, Error, IntegrityError, NoQuorumError, NotSupportedError, ProgrammingError
from exdbsql.schema.model.access import ObjectKey, denied
from exdbsql.schema.model.ddl_statements import (
    AccessChange,
    AlterDatabase,
    CreateDatabase,
    DropDatabase,
    NamespaceStatement,
    SetSchema,
)
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.search_path import Names, SearchPath, split_identifiers
from exdbsql.schema.model.table import Table
from exdbsql.schema.values.date_style import DEFAULT
from exdbsql.session.authorization import Authorization, redact_values
from exdbsql.session.commits import SessionCommits
from exdbsql.session.databases import check_database_statement, chosen_database
from exdbsql.session.owner import SessionOwner

_NAMES_PUBLIC: Final = re.compile(r"\bpublic\"?\s*\.", re.IGNORECASE)


class SessionDefinitions(SessionCommits):
    """The part of a session that plans statements and executes DDL.

    Attributes:
        engine: the storage engine.
    """

    def __init__(self, database: SessionOwner) -> None:
        self.engine = database.engine
        self._catalog: Catalog = database.engine
        self._statements = database.statements
        self._planned = database.statements.planned
        self.path = SearchPath(default_database=database.name)
        self._is_provisional = False
        super().__init__(database)
        self.block.definitions_changed = self._choose_catalog
        self.block.dictionary = lambda: self.dictionary
        self._authorization = Authorization(self.engine, self.settings, self.block)
        self.settings.identity_changed = self._follow_identity

    def log_in(self, name: str, database: str | None = None) -> None:
        """Make a new session run as an authenticated role. This method does not block.

        Raises:
            OperationalError: the role cannot log in (28000) or lacks the CONNECT privilege (42501), or the database
                does not exist (3D000).
        """
        chosen = chosen_database(self._database, database)
        self._authorization.log_in(name, chosen)
        self.coordination.use_database(chosen)
        self._use_path(self.path._replace(database=chosen))

    def mark_provisional(self) -> None:
        """Note that the login used the initial password before the node had the cluster's roles."""
        self._is_provisional = True
        self._choose_catalog()

    def _confirm_login(self, *, wait: bool) -> None:
        """Check a provisional login against the cluster's roles. `wait` is for work that would wait for them later."""
        if not self._is_provisional:
            return
        if wait:
            self._database.wait_ready()
        has_joined = not self._database.is_joining
        self._authorization.check_initial_password()
        if has_joined:
            self._is_provisional = False
            self._choose_catalog()

    @property
    def login_name(self) -> str:
        """The role that logged in, regardless of SET SESSION AUTHORIZATION, or "" if it was dropped."""
        return self._authorization.login_name()

    def require_signal(self, other: "SessionDefinitions", what: str) -> None:
        """Raise 42501 unless the current role may interrupt `other`. `what` completes "permission denied to"."""
        if not self._authorization.may_signal(other.login_name):
            raise denied(f'permission denied to {what} of role "{other.login_name}"')

    def record_copy(self, rows: int) -> None:
        """Add a finished COPY FROM STDIN to the statistics."""
        self.timer.finish_copy(rows)

    def open_sibling(self, database: str) -> SessionInterface:
        """Open a superuser's session in another database of the same embedded engine."""
        return self._database.open_session(database)

    @property
    def database_name(self) -> str:
        """The result of current_database()."""
        return self.path.database or self._database.name

    @property
    def names(self) -> Names:
        """The definitions under the session's search path."""
        return Names(self.dictionary, self.path)

    def _follow_path(self) -> None:
        schemas = split_identifiers(self.settings.get("search_path"), ",")
        if schemas != self.path.schemas:
            self._use_path(self.path._replace(schemas=schemas))

    def _use_path(self, path: SearchPath) -> None:
        self.path = self.block.given_values.path = path
        self._choose_catalog()

    def require_superuser(self, what: str) -> None:
        """Raise 42501 unless the current role is a superuser. `what` completes "must be superuser to"."""
        self._confirm_login(wait=False)
        if not self._authorization.access().is_superuser(self.settings.current_user):
            raise denied(f"must be superuser to {what}")

    def require_privilege(self, table: Table, *privileges: str) -> None:
        """Raise 42501 unless the current role has one of the privileges."""
        if not table.is_temporary:
            self._confirm_login(wait=True)
            key = ObjectKey("table", table.name)
            self._authorization.access().require_use(self.settings.current_user, key, *privileges)

    def require_create(self, *, temporary: bool) -> None:
        """Raise 42501 unless the current role may create a temporary relation. Permanent DDL checks its schema."""
        access = self._authorization.access()
        if temporary:
            access.require(self.settings.current_user, ObjectKey("database", self.path.database), "TEMPORARY")

    def redact(self, error: Error) -> None:
        """Remove from an error passwords and the row values that the current role may not read."""
        if error.statement and "password" in error.statement.lower():
            hide_passwords(error)
        redact_values(error, self.dictionary, self.settings.current_user)
        if isinstance(error, IntegrityError):
            error.schema = error.schema or (error.table and split_name(error.table)[1])
            error.table, error.constraint = (name and bare_name(name) for name in (error.table, error.constraint))

    def _follow_identity(self) -> None:
        values = self.block.given_values
        values.current_user, values.session_user = self.settings.current_user, self.settings.session_user
        self._use_path(self.path._replace(user=values.current_user))

    @property
    def dictionary(self) -> Dictionary:
        """The definitions that this session sees: its transaction's own, where that has executed DDL."""
        return self._catalog.dictionary

    @property
    def permanent_dictionary(self) -> Dictionary:
        """The same without temporary relations."""
        transaction = self.block.transaction
        return self.engine.dictionary if transaction is None else transaction.below

    @property
    def catalog(self) -> Catalog:
        """The definitions and tables that this session sees."""
        return self._catalog

    @property
    def tables(self) -> Mapping[str, TableStore]:
        """The tables that this session sees."""
        return self._catalog.tables

    def execute_ddl(self, ddl: DdlText) -> None:
        """Run a DDL statement, in the transaction where one is open or begins with it.

        Raises:
            Error: what :meth:`Database.execute_ddl` raises.
        """
        try:
            self._execute_ddl(ddl)
        except DataError as error:
            text = converting_in_session(ddl.text, ddl.statement, error)
            if text is None:
                raise
        else:
            return
        self._execute_ddl(DdlText(text, parse_ddl(text, self.dictionary.types)[0]))

    def _execute_ddl(self, ddl: DdlText) -> None:
        block = self.block
        if isinstance(ddl.statement, SetSchema) and self.names.is_temporary(ddl.statement.name):
            raise NotSupportedError("cannot move objects into or out of temporary schemas")
        if self._is_about_temporary(ddl):
            if ddl.tag.startswith("CREATE"):
                self.require_create(temporary=True)
            self.change_atomically(
                lambda transaction: transaction.execute_ddl(ddl.statement, ddl.text), replicated=False
            )
            return
        self._authorization.access()
        if isinstance(ddl.statement, NamespaceStatement):
            ddl = ddl.executed_by(self.settings.current_user)
            if isinstance(ddl.statement, (CreateDatabase, AlterDatabase, DropDatabase)):
                check_database_statement(self._database, self, ddl.statement)
        elif not isinstance(ddl.statement, AccessChange):  # which has its role already
            ddl = ddl.executed_by(self.settings.current_user)
            authorize_ddl(self.dictionary, ddl.statement)  # before any row is read or anything is logged
        if block.autocommitting:
            if needs_transaction(ddl.statement, self.dictionary):
                self.change_atomically(lambda transaction: transaction.execute_ddl(ddl.statement, ddl.text))
            else:
                self._database.execute_ddl(ddl)
                self.coordination.counters.commits += 1
                self.consistency.after_replicated_commit()
            return
        self._database.require_quorum()
        self.enter_statement(replicated=True).execute_ddl(ddl.statement, ddl.text)
        if block.log is not None:
            block.log.give_up()
        self._choose_catalog()

    def _is_about_temporary(self, ddl: DdlText) -> bool:
        """Whether a statement is about temporary tables alone: then it needs no quorum and no log.

        Raises:
            NotSupportedError: it says ``public.`` where a temporary table hides a permanent one.
            Error: as :func:`~exdbsql.engine.ddl.temporary.for_temporary`.
        """
        transaction = self.block.transaction
        temporary = self.block.temporary.catalog if transaction is None else transaction.temporary
        found = for_temporary(ddl.statement, temporary, self.permanent_dictionary)
        if found is not None and self.dictionary.hidden and _NAMES_PUBLIC.search(ddl.text):
            raise NotSupportedError(
                "the schema public in a definition, while a temporary table hides a permanent one, is not supported"
            )
        return found is not None

    def plan(self, sql: str) -> PlannedStatement:
        """A query or a change of rows, planned for what this session sees.

        Raises:
            ProgrammingError: 42601, it is one of the session's own statements.
            Error: what planning finds.
        """
        found = self._prepare(sql)
        if not isinstance(found, PlannedStatement):
            raise ProgrammingError("expected a query or a data-modifying statement", sqlstate=states.SYNTAX_ERROR)
        return found

    def plan_query(self, sql: str) -> PlannedStatement:
        """A query without parameters, planned for what this session sees.

        Raises:
            ProgrammingError: 42601, it gives no rows.
            Error: what planning finds.
        """
        found = self._prepare(sql)
        if not isinstance(found, PlannedStatement) or not found.gives_rows or found.writes:
            raise ProgrammingError("a query was expected", sqlstate=states.SYNTAX_ERROR)
        return found

    def check_preparable(self, sql: str) -> None:
        """Plan a text for PREPARE, so that what is wrong in it is found now.

        Raises:
            ProgrammingError: 42601, it is one of the session's own statements.
            Error: what planning finds.
        """
        if not isinstance(self.run_guarded(self._look_up, sql, None), PlannedStatement):
            raise ProgrammingError(
                "only queries and statements that change rows can be prepared", sqlstate=states.SYNTAX_ERROR
            )

    def create_function(
        self, name: str, arguments: Sequence[str], result: str, function: Callable[..., Any], *, strict: bool
    ) -> None:
        """A function of the program's, for all sessions of the database."""
        self._user_functions.add_function(name, arguments, result, function, strict=strict)
        self._forget_plans()

    def create_aggregate(
        self, name: str, arguments: Sequence[str], result: str, accumulator: Callable[[], Any]
    ) -> None:
        """An aggregate of the program's, for all sessions of the database."""
        self._user_functions.add_aggregate(name, arguments, result, accumulator)
        self._forget_plans()

    @property
    def _user_functions(self) -> UserFunctions:
        return self._database.statements.user_functions

    def _forget_plans(self) -> None:
        for cache in {self._database.statements, self._statements}:
            cache.forget_plans()

    def forget_plans(self) -> None:
        """DISCARD PLANS: plan the statements of this session anew."""
        self._statements.forget_plans()

    def enter_statement(self, *, replicated: bool) -> Transaction:
        """The block's transaction for a statement that was not planned, with the snapshot that its level and the session's wishes ask for.

        Raises:
            ConflictError: READ COMMITTED, and what has run cannot be repeated.
            NoQuorumError: a linearizable read of `replicated` tables is not possible now.
        """
        block = self.block
        self.consistency.before_statement(block, uses_replicated=replicated)
        block.enter()
        if block.log is not None:
            block.log.follow()
        return block.enter()  # which may be another one by now

    def change_atomically(self, change: Callable[[Transaction], None], *, replicated: bool = True) -> None:
        """Run a change of rows that was not planned, in the open transaction or as one of its own; of `replicated` tables or of others alone.

        Raises:
            Error: what `change` or the commit raises; what it did is undone then.
        """
        block, autocommitting = self.block, self.block.autocommitting
        try:
            change(self.enter_statement(replicated=replicated))
            if autocommitting:
                self._commit_block()
        except BaseException as problem:
            if isinstance(problem, Error):
                self.redact(problem)
            if autocommitting:
                block.rollback()
            raise
        finally:
            self._running.thread = self._running.at_rest
        if block.log is not None:
            block.log.give_up()
        self._choose_catalog()

    def drop_temporary_tables(self) -> None:
        """DISCARD TEMP."""
        transaction = self.block.transaction
        if (self.block.temporary.catalog if transaction is None else transaction.temporary) is not None:
            self.change_atomically(lambda transaction: transaction.drop_temporary(), replicated=False)

    def _choose_catalog(self) -> None:
        """Plan the next statements against what the transaction sees."""
        self.block.require_hooks()
        transaction = self.block.transaction
        private = None if transaction is None else transaction.catalog
        temporary = self.block.temporary.catalog if transaction is None else transaction.temporary
        if private is None and temporary is None and self.date_style is DEFAULT:
            self._catalog, self._statements = self.engine, self._database.statements.for_path(self.path)
        else:
            below = private or self.engine
            self._catalog = below if temporary is None else SessionCatalog(below, temporary)
            self._statements = StatementCache(self._catalog, self._database.statements.user_functions, self.path)
        # A private catalog does not follow a concurrent REVOKE, so each of its statements is authorized anew.
        identity = self._authorization.identity
        if self._is_provisional or (identity is not None and private is not None):
            self._planned = {}
        else:
            self._planned = self._statements.planned if identity is None else self._statements.authorized(identity)

    def _prepare(self, sql: str, parameters: Any = None) -> PlannedStatement | Control | DdlText:
        """Look up or plan; an error here fails the transaction just as one of the running statement does."""
        found: PlannedStatement | Control | DdlText = self.run_guarded(self._look_up_authorized, sql, parameters)
        return found

    def _look_up(self, sql: str, parameters: Any, has_waited: bool = False) -> PlannedStatement | Control | DdlText:
        """A node that has yet to join its cluster waits here before it touches a replicated table, and before it says that there is no such
        table or column: the others may have it. Until then statements are not kept, so that later ones pass without a question.
        """
        keep = has_waited or not self._database.is_joining
        running = self._running
        running.thread = get_ident()
        try:
            found = self._statements.prepare(sql, keep=keep, parameters=parameters)
            if isinstance(found, WITH_NAMES):
                found = resolved_statement(found, sql, self.names)
            missing = "" if keep else self._missing_table(found)
        except ProgrammingError as error:
            if error.sqlstate == states.SYNTAX_ERROR:
                raise
            self.block.check_not_failed()  # what is missing now may come back with the rollback
            if keep:
                raise
            missing = error.message
        running.shield()
        if missing:
            self._wait_for_definitions(missing)
            return self._look_up(sql, parameters, has_waited=True)
        if isinstance(found, PlannedStatement) and found.uses_replicated:
            self._database.wait_ready()
        return found

    def _look_up_authorized(self, sql: str, parameters: Any) -> PlannedStatement | Control | DdlText:
        found = self._look_up(sql, parameters)
        if self._is_provisional:
            self._confirm_login(wait=isinstance(found, (DdlText, AccessText)))
            found = self._look_up(sql, parameters)  # the catalog may have changed
            self._confirm_login(wait=False)
        identity = self._authorization.identity
        if identity is not None and isinstance(found, PlannedStatement):
            self.block.check_not_failed()
            self._authorization.authorize(found)
            self._statements.note_authorized(identity, sql, found)
        return found

    def _missing_table(self, found: PlannedStatement | Control | DdlText) -> str:
        """What a COPY or TRUNCATE, which are not planned, will say where there is no such table; else ""."""
        names = found.tables if isinstance(found, Truncate) else (found.table,) if isinstance(found, Copy) else ()
        missing = [name for name in names if name and named_table(self.tables, name) is None]
        return f'relation "{missing[0]}" does not exist' if missing else ""

    def _wait_for_definitions(self, missing: str) -> None:
        """Until this node knows what its cluster has; `missing` is what it would say now."""
        try:
            self._database.wait_ready()
        except NoQuorumError as error:
            error.hint = f"This node may not have received the definition yet: {missing}."
            raise
