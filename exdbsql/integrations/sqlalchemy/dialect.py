"""SQLAlchemy's PostgreSQL dialect on the native driver.

The dialect's name stays "postgresql". Alembic, type variants and compiler extensions select their SQL by that name.

`_StatementCompiler` and `_as_executemany` keep the plans of bulk inserts few and small.
"""

import asyncio
import sys
import threading
from collections.abc import Callable, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlencode

from sqlalchemy import URL, Engine, Table, event, exc, pool, types
from sqlalchemy.dialects.postgresql.base import PGCompiler, PGDialect, PGExecutionContext
from sqlalchemy.engine import ObjectKind, ObjectScope
from sqlalchemy.sql.compiler import InsertmanyvaluesSentinelOpts
from sqlalchemy.util import await_only

import exdbsql
from exdbsql import Connection
from exdbsql.common.client_defaults import postgresql_defaults
from exdbsql.common.startup_options import parse_options
from exdbsql.integrations.sqlalchemy.async_adapter import AsyncAdapter
from exdbsql.integrations.sqlalchemy.column_types import COLUMN_TYPES, load_value
from exdbsql.integrations.sqlalchemy.folders import Folders
from exdbsql.integrations.sqlalchemy.table_kinds import DdlCompiler, reflect_kinds
from exdbsql.opening import OPEN_OPTIONS
from exdbsql.schema.files.local_paths import database_folder
from exdbsql.schema.lexer.statements import first_word
from exdbsql.schema.lexer.tokens import TokenKind, scan

_MANY_PARAMETERS: Final = 100

_CONVERTED_BY_ASSIGNMENT: Final = (types.Integer, types.Date, types.Time, types.DateTime)


class _ExecutionContext(PGExecutionContext):
    def create_server_side_cursor(self) -> Any:
        """An ordinary cursor of the driver already fetches a remote result by page."""
        connection = self._dbapi_connection
        return connection.cursor(streaming=True) if self.dialect.is_async else connection.cursor()

    def post_exec(self) -> None:
        """Keep the row count, which a closed cursor forgets. pandas and polars return it."""
        if self._rowcount is None and self.cursor.description is None:
            self._rowcount = self.cursor.rowcount


class _StatementCompiler(PGCompiler):
    """Omits the cast of a parameter that is assigned to a column. One plan then serves values of all classes."""

    def visit_bindparam(self, bindparam: Any, *arguments: Any, **options: Any) -> Any:
        options["assigned"] = bindparam._is_crud and isinstance(bindparam.type, _CONVERTED_BY_ASSIGNMENT)
        return super().visit_bindparam(bindparam, *arguments, **options)

    def bindparam_string(self, name: str, *arguments: Any, assigned: bool = False, **options: Any) -> str:
        if assigned:
            options["bindparam_type"] = None
        return super().bindparam_string(name, *arguments, **options)


def _as_executemany(sql: str, parameters: Sequence[Any]) -> tuple[str, list[Sequence[Any]]] | None:
    """The equivalent arguments of `executemany` for an INSERT that ends with rows of bare placeholders."""
    if first_word(sql) != "INSERT" or not sql.endswith(f"${len(parameters)})"):
        return None
    tokens = scan(sql)
    values = next((token for token in tokens if token.is_word("values")), None)
    first_row = takewhile(lambda token: not token.is_symbol(")"), tokens)
    width = sum(token.kind is TokenKind.PARAMETER for token in first_row)
    if values is None or not 0 < width < len(parameters):
        return None
    head, starts = sql[: values.end], range(0, len(parameters), width)
    rows = [", ".join([f"${start + column + 1}" for column in range(width)]) for start in starts]
    if sql != f"{head} ({'), ('.join(rows)})":
        return None
    return f"{head} ({rows[0]})", [parameters[start : start + width] for start in starts]


class Dialect(PGDialect):
    """The dialect of `create_engine`. Each engine has its own instance, which keeps its folder or memory open."""

    driver = "exdbsql"
    supports_statement_cache = True
    supports_native_decimal = True
    supports_server_side_cursors = True
    insertmanyvalues_page_size = 50  # Each batch size has its own plan, whose compilation time grows with the size.
    insertmanyvalues_implicit_sentinel = InsertmanyvaluesSentinelOpts.ANY_AUTOINCREMENT  # VALUES runs in order.
    statement_compiler = _StatementCompiler
    ddl_compiler = DdlCompiler
    execution_ctx_cls = _ExecutionContext
    colspecs = dict(PGDialect.colspecs) | COLUMN_TYPES
    construct_arguments: Any = ((Table, {"kind": None}),)

    def __init__(self, paramstyle: str | None = None, **options: Any) -> None:
        # With numbered placeholders, a parameter that is repeated in GROUP BY is the same expression.
        super().__init__(paramstyle=paramstyle or "numeric_dollar", **options)
        if self._native_inet_types:
            raise exc.ArgumentError("native_inet_types is not supported: exdbsql returns addresses as strings")
        self._memory: exdbsql.Database | None = None
        self._memory_lock = threading.Lock()
        self._folders = Folders()

    @classmethod
    def import_dbapi(cls) -> Any:
        return exdbsql

    @classmethod
    def get_async_dialect_cls(cls, url: URL) -> type[AsyncDialect]:
        return AsyncDialect

    @classmethod
    def engine_created(cls, engine: Engine) -> None:
        event.listen(engine, "checkout", _refuse_disconnected)
        event.listen(engine, "engine_disposed", lambda disposed: disposed.dialect._release_folders())

    def _release_folders(self) -> None:
        self._folders.close()

    def do_execute(self, cursor: Any, statement: str, parameters: Any, context: Any = None) -> None:
        """A long VALUES list, as from pandas' ``method="multi"``, takes far longer to compile than to run."""
        if len(parameters or ()) > _MANY_PARAMETERS and (many := _as_executemany(statement, parameters)):
            cursor.executemany(*many)
        else:
            cursor.execute(statement, parameters)

    # --- connections -------------------------------------------------------------------------------------------------

    def create_connect_args(self, url: URL) -> tuple[list[Any], dict[str, Any]]:
        return [], url_arguments(url)

    def connect(self, *arguments: Any, options: str = "", application_name: str | None = None, **target: Any) -> Any:
        connection = self._open(*arguments, **target)
        try:
            _apply_settings(connection, options, application_name)
        except BaseException:
            connection.close()
            raise
        return connection

    def _open(self, *arguments: Any, **options: Any) -> exdbsql.Connection:
        database = options.get("database")
        if isinstance(database, exdbsql.Database):
            return database.connect()
        has_host = options.get("host") or any(arguments[:1])
        opening = {name: options.pop(name) for name in OPEN_OPTIONS if name in options and not has_host}
        target = target_of(*arguments, **options)
        if target is not None:
            return self._folders.connect(target, opening) if isinstance(target, Path) else exdbsql.connect(target)
        if opening:
            raise exc.ArgumentError(f"an exdbsql URL without a directory does not accept {', '.join(opening)}")
        with self._memory_lock:
            if self._memory is None:
                from exdbsql.api import open_in_memory

                self._memory = open_in_memory("memory", exdbsql.Dictionary(), None, None, None, False)
        return self._memory.connect()

    def on_connect(self) -> Callable[[Any], None]:
        return self._configure

    def _configure(self, connection: Any) -> None:
        connection.plain_values = True
        connection.value_loader = load_value
        connection.json_loads = self._json_deserializer

    def do_close(self, dbapi_connection: Any) -> None:
        if not dbapi_connection.closed:
            dbapi_connection.close()

    def do_ping(self, dbapi_connection: Any) -> bool:
        """A session that has lost its folder's owner is not disconnected, so `is_disconnect` would let the error pass."""
        try:
            _run(dbapi_connection, "SELECT 1")
        except exdbsql.OperationalError as error:
            if not error.sqlstate.startswith(("08", "57P")):
                raise
            return False
        return True

    def is_disconnect(self, e: Any, connection: Any, cursor: Any) -> bool:
        return getattr(connection, "transaction_state", None) == "disconnected"

    # --- transactions ------------------------------------------------------------------------------------------------

    def do_commit(self, dbapi_connection: Any) -> None:
        """pandas commits while a statement's error propagates. A second error would hide that one."""
        if dbapi_connection.transaction_state == "failed" and sys.exception() is not None:
            dbapi_connection.rollback()
        else:
            dbapi_connection.commit()

    def get_isolation_level_values(self, dbapi_conn: Any) -> Any:
        return ("AUTOCOMMIT", *super().get_isolation_level_values(dbapi_conn))

    def get_isolation_level(self, dbapi_connection: Any) -> Any:
        return _run(dbapi_connection, "SHOW transaction_isolation").upper()

    def set_isolation_level(self, dbapi_connection: Any, level: str) -> None:
        dbapi_connection.autocommit = level == "AUTOCOMMIT"
        if level != "AUTOCOMMIT":
            _set_mode(dbapi_connection, f"ISOLATION LEVEL {level}")

    def detect_autocommit_setting(self, dbapi_conn: Any) -> bool:
        return bool(dbapi_conn.autocommit)

    def get_readonly(self, connection: Any) -> bool:
        return _run(connection, "SHOW transaction_read_only") == "on"

    def set_readonly(self, connection: Any, value: bool) -> None:
        _set_mode(connection, "READ ONLY" if value else "READ WRITE")

    def get_deferrable(self, connection: Any) -> bool:
        return _run(connection, "SHOW transaction_deferrable") == "on"

    def set_deferrable(self, connection: Any, value: bool) -> None:
        _set_mode(connection, "DEFERRABLE" if value else "NOT DEFERRABLE")

    # --- reflection --------------------------------------------------------------------------------------------------

    def get_table_options(self, connection: Any, table_name: str, schema: str | None = None, **options: Any) -> Any:
        found = self.get_multi_table_options(
            connection, schema, filter_names=[table_name], scope=ObjectScope.ANY, kind=ObjectKind.ANY, **options
        )
        if not found:
            raise exc.NoSuchTableError(f"{schema}.{table_name}" if schema else table_name)
        return found[0][1]

    def get_multi_table_options(self, connection: Any, schema: str | None = None, *rest: Any, **options: Any) -> Any:
        if "get_multi_table_options" in vars(PGDialect):
            tables = super().get_multi_table_options(connection, schema, *rest, **options)
        else:  # SQLAlchemy 2.0 reflects no options of PostgreSQL
            tables = [(key, {}) for key, _ in self.get_multi_table_comment(connection, schema, *rest, **options)]
        kinds = reflect_kinds(connection, schema)
        return [(key, found | kinds.get(key[1], {})) for key, found in tables]


class AsyncDialect(Dialect):
    """The dialect of `create_async_engine`."""

    is_async = True
    has_terminate = True
    supports_statement_cache = True
    poolclass = pool.AsyncAdaptedQueuePool

    def connect(self, *arguments: Any, **options: Any) -> Any:
        return AsyncAdapter(await_only(asyncio.to_thread(super().connect, *arguments, **options)))

    def _configure(self, connection: Any) -> None:
        super()._configure(connection.blocking)

    def _release_folders(self) -> None:
        """The owner waits for the transactions of other processes, which must not block the event loop."""
        try:
            await_only(asyncio.to_thread(self._folders.close))
        except exc.MissingGreenlet:
            self._folders.close()

    def get_driver_connection(self, connection: Any) -> Any:
        return connection.driver_connection

    def do_terminate(self, dbapi_connection: Any) -> None:
        """Close without the event loop, which a cancelled task and the garbage collector cannot await."""
        self.do_close(dbapi_connection.blocking)


def _refuse_disconnected(connection: Any, record: Any, proxy: Any) -> None:
    """Make the pool replace a connection that is known to be closed, such as one that a forked child has inherited."""
    if connection.transaction_state == "disconnected":
        raise exc.DisconnectionError("the connection is closed")


def _set_mode(connection: Any, mode: str) -> None:
    _run(connection, f"SET SESSION CHARACTERISTICS AS TRANSACTION {mode}")


def _run(connection: Any, sql: str) -> str:
    """Return a statement's first value, if any. An idle connection stays idle."""
    was_idle = connection.transaction_state == "idle"
    cursor = connection.cursor()
    cursor.execute(sql)
    value = "" if cursor.description is None else str(cursor.fetchone()[0])
    if was_idle and connection.transaction_state != "idle":
        connection.commit()
    return value


def _apply_settings(connection: Connection, options: str, application_name: str | None) -> None:
    """`options` has libpq's syntax. It overrides the settings of the role and database, which override the defaults."""
    stored = _stored_settings(connection)
    hub_only = connection.execute("SELECT current_setting('hub_only', true)").fetchone() == ("on",)
    defaults = {name: value for name, value in postgresql_defaults(hub_only=hub_only).items() if name not in stored}
    settings = dict(parse_options(options))
    if application_name is not None:
        settings["application_name"] = application_name
    for setting in (defaults | settings).items():
        connection.execute("SELECT set_config(?, ?, false)", setting)
    connection.commit()


def _stored_settings(connection: Connection) -> set[str]:
    rows = connection.execute(
        "SELECT rolconfig FROM pg_catalog.pg_roles WHERE rolname = session_user UNION ALL "
        "SELECT setconfig FROM pg_catalog.pg_db_role_setting LEFT JOIN pg_catalog.pg_database d ON d.oid = setdatabase "
        "WHERE (setdatabase = 0 OR datname = current_database()) "
        "AND setrole IN (0, (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = session_user))"
    )
    return {entry.partition("=")[0] for (entries,) in rows for entry in entries or ()}


def url_arguments(url: URL) -> dict[str, Any]:
    """The keyword arguments of `target_of`. Hosts in the query string follow the URL's own host."""
    arguments = {**url.translate_connect_args(username="user"), **url.query}
    if url.host and "host" in url.query:
        arguments["host"] = (url.host, *url.normalized_query["host"])
    return arguments


def target_of(host: str | Sequence[str] = (), database: str | Path | None = None, **options: Any) -> str | Path | None:
    """An ``exdb://`` URL, a directory, or None for the in-memory database."""
    if not host:
        if options:
            raise exc.ArgumentError(f"an exdbsql URL without a host does not accept {', '.join(options)}")
        return database_folder("database", database) if database and database != ":memory:" else None
    port = options.pop("port", None)
    hosts = (host if isinstance(host, str) else ",".join(host)).split(",")
    user, password = (quote(options.pop(name, None) or "", safe="") for name in ("user", "password"))
    addresses = ",".join(_address(name, port) for name in hosts)
    return f"exdb://{user}:{password}@{addresses}/{quote(str(database or ''), safe='')}?{urlencode(options)}"


def _address(host: str, port: int | str | None) -> str:
    if host.count(":") > 1 and not host.startswith("["):
        host = f"[{host}]"
    has_port = ":" in host.rpartition("]")[2]
    return host if has_port or port is None else f"{host}:{port}"
