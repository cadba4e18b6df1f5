"""exdbsql: a SQL database for Python, embedded or as a replicated cluster.

`__all__` lists the public API. Other names may change. :mod:`exdbsql.schema.errors` defines the exceptions, and
:mod:`exdbsql.cluster.parameters` defines the cluster parameters.

A name is imported on first use, so that a client of a server does not load the engine.

PYTEST_DONT_REWRITE: this marker keeps pytest from warning if the package is imported before its plugin is loaded.
"""

from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from exdbsql.api import discover, init_runtime, load_dictionary, open_database, restore, verify
    from exdbsql.backup.information import ArchiveParams, BackupInfo
    from exdbsql.backup.verify import Verification
    from exdbsql.cluster.information import ClusterInfo, ExchangeReport, MemberInfo, NodeInfo, QuorumReport
    from exdbsql.cluster.parameters import ClusterNodeParams, ClusterParams, ClusterWindow, ModeMask
    from exdbsql.common.notifications import Notification
    from exdbsql.common.result import ColumnInfo, Result
    from exdbsql.connecting import connect, connect_async
    from exdbsql.dbapi.async_connection import AsyncConnection
    from exdbsql.dbapi.async_cursor import AsyncCursor
    from exdbsql.dbapi.connection import Connection
    from exdbsql.dbapi.cursor import Cursor
    from exdbsql.dbapi.database import Database
    from exdbsql.dbapi.row_factories import RowFactory, dict_row, namedtuple_row, tuple_row
    from exdbsql.dbapi.type_objects import (
        BINARY,
        DATETIME,
        NUMBER,
        ROWID,
        STRING,
        Binary,
        Date,
        DateFromTicks,
        Time,
        TimeFromTicks,
        Timestamp,
        TimestampFromTicks,
        apilevel,
        paramstyle,
        threadsafety,
    )
    from exdbsql.engine.query.dictionary import Dictionary
    from exdbsql.opening import open
    from exdbsql.schema.errors import (
        BusyError,
        ClusterError,
        ClusterStoppedError,
        CommitOutcomeUnknownError,
        ConflictError,
        DatabaseError,
        DataError,
        DdlNotSupportedError,
        DuplicateNodeIdError,
        Error,
        IncompatibleModeError,
        IntegrityError,
        InterfaceError,
        InternalError,
        InvalidParameterError,
        NoQuorumError,
        NotClusterError,
        NotSupportedError,
        OperationalError,
        ProgrammingError,
        ProtocolError,
        SyncError,
        Warning,
    )
    from exdbsql.sharing.shared_database import SharedDatabase

    DEBUG_OUTPUT = ModeMask.DEBUG_OUTPUT
    EARLY_DATA_SEND = ModeMask.EARLY_DATA_SEND
    START_DETACHED = ModeMask.START_DETACHED

__all__ = [
    "BINARY",
    "DATETIME",
    "DEBUG_OUTPUT",
    "EARLY_DATA_SEND",
    "NUMBER",
    "ROWID",
    "START_DETACHED",
    "STRING",
    "ArchiveParams",
    "AsyncConnection",
    "AsyncCursor",
    "BackupInfo",
    "Binary",
    "BusyError",
    "ClusterError",
    "ClusterInfo",
    "ClusterNodeParams",
    "ClusterParams",
    "ClusterStoppedError",
    "ClusterWindow",
    "ColumnInfo",
    "CommitOutcomeUnknownError",
    "ConflictError",
    "Connection",
    "Cursor",
    "DataError",
    "Database",
    "DatabaseError",
    "Date",
    "DateFromTicks",
    "DdlNotSupportedError",
    "Dictionary",
    "DuplicateNodeIdError",
    "Error",
    "ExchangeReport",
    "IncompatibleModeError",
    "IntegrityError",
    "InterfaceError",
    "InternalError",
    "InvalidParameterError",
    "MemberInfo",
    "ModeMask",
    "NoQuorumError",
    "NodeInfo",
    "NotClusterError",
    "NotSupportedError",
    "Notification",
    "OperationalError",
    "ProgrammingError",
    "ProtocolError",
    "QuorumReport",
    "Result",
    "RowFactory",
    "SharedDatabase",
    "SyncError",
    "Time",
    "TimeFromTicks",
    "Timestamp",
    "TimestampFromTicks",
    "Verification",
    "Warning",
    "apilevel",
    "connect",
    "connect_async",
    "dict_row",
    "discover",
    "init_runtime",
    "load_dictionary",
    "namedtuple_row",
    "open",
    "open_database",
    "paramstyle",
    "restore",
    "threadsafety",
    "tuple_row",
    "verify",
]

# The modules that define the names of `__all__`, searched in order. Those from `api` on load the engine.
_MODULES = (
    "schema.errors",
    "cluster.parameters",
    "cluster.information",
    "backup.information",
    "common.notifications",
    "common.result",
    "dbapi.row_factories",
    "dbapi.type_objects",
    "dbapi.cursor",
    "connecting",
    "dbapi.database",
    "sharing.shared_database",
    "opening",
    "dbapi.async_cursor",
    "dbapi.async_connection",
    "api",
    "backup.verify",
)
_MODES = ("DEBUG_OUTPUT", "EARLY_DATA_SEND", "START_DETACHED")


def _resolve(name: str) -> object:
    from exdbsql.schema.memory.collector import paused_collections

    if name in _MODES:
        return getattr(_resolve("ModeMask"), name)
    modules = (import_module(f"{__name__}.{module}") for module in _MODULES)
    with paused_collections():
        return next(getattr(module, name) for module in modules if hasattr(module, name))


if not TYPE_CHECKING:  # or type checkers would accept every attribute

    def __getattr__(name: str) -> object:
        if name in __all__:
            globals()[name] = _resolve(name)
        elif name in ("schema", "cluster"):  # `import exdbsql` provides the two modules that the docstring names
            _resolve("ClusterParams")
        elif name.isidentifier() and not name.startswith("_") and find_spec(f"{__name__}.{name}"):
            import_module(f"{__name__}.{name}")
        else:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return globals()[name]

    def __dir__() -> list[str]:
        return sorted({*__all__, *(name for name in globals() if name.startswith("__"))})
