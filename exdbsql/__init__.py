"""exdbsql: a SQL database for Python, embedded or as a replicated cluster.

`__all__` lists the public API. Other names may change. :mod:`exdbsql.schema.errors` defines the exceptions, and
:mod:`exdbsql.cluster.parameters` defines the cluster parameters.
"""

from exdbsql.api import connect, connect_async, discover, init_runtime, load_dictionary, open_database, restore
from exdbsql.backup.information import BackupInfo
from exdbsql.backup.verify import Verification, verify
from exdbsql.cluster.information import ClusterInfo, ExchangeReport, MemberInfo, NodeInfo, QuorumReport
from exdbsql.cluster.parameters import ClusterNodeParams, ClusterParams, ClusterWindow, ModeMask
from exdbsql.common.notifications import Notification
from exdbsql.common.result import ColumnInfo, Result
from exdbsql.database.database import Database
from exdbsql.dbapi.async_connection import AsyncConnection
from exdbsql.dbapi.async_cursor import AsyncCursor
from exdbsql.dbapi.connection import Connection
from exdbsql.dbapi.cursor import Cursor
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
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.server.shared_database import SharedDatabase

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
    "open_database",
    "paramstyle",
    "restore",
    "threadsafety",
    "tuple_row",
    "verify",
]
