"""Parses the utility statements that a session executes without the planner.

Transaction control follows https://www.postgresql.org/docs/current/sql-begin.html and the related pages::

    BEGIN [WORK | TRANSACTION] [mode, …]     START TRANSACTION [mode, …]
    COMMIT | END [WORK | TRANSACTION] [AND [NO] CHAIN]         ROLLBACK | ABORT, the same
    SAVEPOINT name    ROLLBACK [WORK | TRANSACTION] TO [SAVEPOINT] name    RELEASE [SAVEPOINT] name
    SET CONSTRAINTS {ALL | name, …} {DEFERRED | IMMEDIATE}
    SET TRANSACTION mode, …                  SET SESSION CHARACTERISTICS AS TRANSACTION mode, …
    SET TRANSACTION SNAPSHOT 'identifier'
    SET [SESSION | LOCAL] name {TO | =} value        RESET {name | ALL}        SHOW name…
    DISCARD {ALL | PLANS | SEQUENCES | TEMP}         CHECKPOINT
    DECLARE, FETCH, MOVE, CLOSE              :mod:`exdbsql.commands.declared_cursors`
    CREATE [kind | TEMP] TABLE [IF NOT EXISTS] t [(name, …)] AS query [WITH [NO] DATA]
    TRUNCATE [TABLE] t, … [RESTART IDENTITY] [CASCADE]
    PREPARE name [(type, …)] AS statement    EXECUTE name [(value, …)]    DEALLOCATE {name | ALL}
    COPY …                                   :mod:`exdbsql.commands.syntax.copy_syntax`
    SCATTER, GATHER, EVICT                   :mod:`exdbsql.commands.syntax.exchange_syntax`
    CREATE ROLE, GRANT, OWNER TO, …          :mod:`exdbsql.commands.definitions.roles`
    LOCK [TABLE] name, … [IN … MODE] [NOWAIT]
    LISTEN channel | UNLISTEN {channel | *} | NOTIFY channel [, payload]
    VACUUM, ANALYZE, REINDEX                 :mod:`exdbsql.commands.no_effect`
    ALTER CLUSTER …                          :mod:`exdbsql.commands.cluster_statements`

A mode is ``ISOLATION LEVEL …``, ``READ ONLY``, ``READ WRITE`` or ``[NOT] DEFERRABLE``. DEFERRABLE has no effect,
because a serializable READ ONLY transaction cannot fail on any snapshot. The grammar needs one token of lookahead. All
other statements go to the SQL parser. Two-phase commit is rejected as unsupported.
"""

from collections.abc import Callable
from dataclasses import field
from functools import partial
from itertools import islice
from typing import Any

from exdbsql.commands.no_effect import read_analyze, read_reindex, read_vacuum
from exdbsql.commands.statement import Control, Independent, TransactionControl
from exdbsql.commands.syntax.cluster_syntax import read_alter_cluster
from exdbsql.commands.syntax.copy_syntax import read_copy
from exdbsql.commands.syntax.cursor_syntax import read_close, read_declare, read_fetch
from exdbsql.commands.syntax.exchange_syntax import read_evict, read_exchange, read_quarantine
from exdbsql.commands.syntax.materialized_view_syntax import read_create_materialized, read_refresh
from exdbsql.commands.syntax.prepared_syntax import read_deallocate, read_execute, read_explain_execute, read_prepare
from exdbsql.common.result import Parameters
from exdbsql.schema.ddl.access import LOOKAHEAD, is_access_statement, read_oid
from exdbsql.schema.ddl.comments import read_comment_text
from exdbsql.schema.ddl.names import read_cascade, read_constant
from exdbsql.schema.ddl.storage import accept_tablespace
from exdbsql.schema.ddl.table import accept_storage, accept_temporary, read_on_commit
from exdbsql.schema.errors import invalid_option
from exdbsql.schema.isolation.isolation_levels import REPEATABLE_READ, SERIALIZABLE
from exdbsql.schema.isolation.lock_modes import ACCESS_EXCLUSIVE_LOCK, KEYWORDS
from exdbsql.schema.lexer.identifiers import quote_names
from exdbsql.schema.lexer.stored_names import TEMPORARY_SCHEMA
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan, tokenize
from exdbsql.schema.model.objects.table import OnCommit
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.reader import END, STRING
from exdbsql.schema.types.sql_types import INTERVAL
from exdbsql.schema.types.utility_reader import UtilityReader


@lazy_dataclass(frozen=True)
class CommentOnLargeObject(Control):
    """``COMMENT ON LARGE OBJECT``, which changes a row."""

    oid: int
    text: str | None


@lazy_dataclass(frozen=True)
class AccessText(Control):
    """An unparsed statement on roles, owners or privileges. Its meaning depends on the session's roles."""

    text: str = field(repr=False)


@lazy_dataclass(frozen=True)
class Modes:
    """The transaction modes that a statement specifies. None means unspecified."""

    isolation: str | None = None
    read_only: bool | None = None
    deferrable: bool | None = None


@lazy_dataclass(frozen=True)
class Begin(TransactionControl):
    """BEGIN, START TRANSACTION."""

    modes: Modes
    tag: str = "BEGIN"


@lazy_dataclass(frozen=True)
class Commit(TransactionControl):
    """COMMIT, END; with `chain`, another transaction with the same modes begins at once."""

    chain: bool = False


@lazy_dataclass(frozen=True)
class Rollback(TransactionControl):
    """ROLLBACK, ABORT; `chain` as for :class:`Commit`."""

    chain: bool = False


@lazy_dataclass(frozen=True)
class SetSavepoint(TransactionControl):
    """SAVEPOINT."""

    name: str


@lazy_dataclass(frozen=True)
class RollbackTo(TransactionControl):
    """ROLLBACK TO SAVEPOINT."""

    name: str


@lazy_dataclass(frozen=True)
class Release(TransactionControl):
    """RELEASE SAVEPOINT."""

    name: str


@lazy_dataclass(frozen=True)
class SetModes(Independent):
    """SET TRANSACTION, or the session's default for later ones."""

    modes: Modes
    for_session: bool


@lazy_dataclass(frozen=True)
class SetSnapshot(Control):
    """SET TRANSACTION SNAPSHOT."""

    identifier: str


@lazy_dataclass(frozen=True)
class SetVariable(Control):
    """SET name TO value; a value of None is DEFAULT. `local`: until the end of the transaction. Name "all": RESET ALL."""

    name: str
    value: str | None
    local: bool = False
    tag: str = "SET"
    from_current: bool = False


@lazy_dataclass(frozen=True)
class Discard(Independent):
    """DISCARD: "all", "plans", "sequences" or "temp"."""

    what: str


@lazy_dataclass(frozen=True)
class SetConstraints(Control):
    """SET CONSTRAINTS; `names` of None means ALL."""

    names: tuple[str, ...] | None
    deferred: bool
    parts: tuple[tuple[str, ...], ...]


@lazy_dataclass(frozen=True)
class Truncate(Control):
    """TRUNCATE, with its RESTART IDENTITY and CASCADE options. `only` tells which tables have ONLY."""

    tables: tuple[str, ...]
    restart: bool
    cascade: bool
    parts: tuple[tuple[str, ...], ...]
    only: tuple[bool, ...]


@lazy_dataclass(frozen=True)
class CreateTableAs(Control):
    """CREATE TABLE AS.

    Attributes:
        kind: LOCAL, DISTRIBUTED or REPLICATED, or "".
        on_commit: of a temporary table.
        name: of the table.
        columns: names that were given to its columns, or ().
        if_not_exists: whether an existing table is left alone.
        query: text of the query.
        with_data: whether its rows are stored.
        parts: the name as it was written.
        with_clause: the text of the storage clauses.
        parameters: the values of the query's placeholders in one execution.
        planned: in a routine, the plan of the query. `parameters` are then the values of its variables.
    """

    kind: str
    name: str
    columns: tuple[str, ...]
    if_not_exists: bool
    query: str
    with_data: bool
    on_commit: OnCommit | None
    parts: tuple[str, ...]
    with_clause: str
    is_select_into: bool = field(default=False, kw_only=True)
    parameters: Parameters = field(default=None, repr=False)
    planned: Any = field(default=None, repr=False)


@lazy_dataclass(frozen=True)
class Show(Control):
    """SHOW; the words in lower case, quoted names as they are. `position` is the first word's in `text`."""

    words: tuple[str, ...]
    position: int
    text: str


@lazy_dataclass(frozen=True)
class LockTables(Control):
    """LOCK TABLE. Each table has its name and the text that spells it. `only` tells which have ONLY."""

    tables: tuple[tuple[str, str], ...]
    mode: int
    waits: bool
    parts: tuple[tuple[str, ...], ...]
    only: tuple[bool, ...]


@lazy_dataclass(frozen=True)
class Listen(Control):
    """LISTEN or UNLISTEN. An empty channel means all."""

    channel: str
    listens: bool


@lazy_dataclass(frozen=True)
class Notify(Control):
    """NOTIFY."""

    channel: str
    payload: str


@lazy_dataclass(frozen=True)
class InvalidateConstraints(Control):
    """``UPDATE pg_constraint SET convalidated = false``. `query` selects the OIDs of the constraints."""

    query: str


@lazy_dataclass(frozen=True)
class Checkpoint(Control):
    """CHECKPOINT."""


def _comment(reader: UtilityReader) -> Control | None:
    if not reader.accept("on", "large", "object"):
        return None
    return CommentOnLargeObject(read_oid(reader), read_comment_text(reader))


_MODES = "ISOLATION LEVEL, READ ONLY, READ WRITE or DEFERRABLE"


def _modes(reader: UtilityReader) -> Modes:
    isolation: str | None = None
    read_only: bool | None = None
    deferrable: bool | None = None
    while reader.key != END:
        if reader.accept("isolation"):
            reader.expect("level")
            isolation = _level(reader)
        elif reader.accept("read"):
            read_only = reader.expect_one_of("only", "write") == "only"
        elif reader.accept("deferrable"):
            deferrable = True
        elif reader.accept("not", "deferrable"):
            deferrable = False
        else:
            raise reader.error(expected=_MODES)
        reader.accept(",")
    return Modes(isolation, read_only, deferrable)


def _level(reader: UtilityReader) -> str:
    if reader.accept("serializable"):
        return SERIALIZABLE
    if reader.accept("repeatable"):
        reader.expect("read")
        return REPEATABLE_READ
    reader.expect("read")
    return "read " + reader.expect_one_of("committed", "uncommitted")


def _begin(reader: UtilityReader) -> Control:
    reader.accept_one_of("work", "transaction")
    return Begin(_modes(reader))


def _start(reader: UtilityReader) -> Control:
    reader.expect("transaction")
    return Begin(_modes(reader), "START TRANSACTION")


def _end_options(reader: UtilityReader) -> bool:
    """Consumes what may follow COMMIT and ROLLBACK; whether AND CHAIN does."""
    reader.accept_one_of("work", "transaction")
    if reader.next_is("prepared"):
        raise reader.unsupported("two-phase commit")
    return not reader.accept("and", "no", "chain") and reader.accept("and", "chain")


def _commit(reader: UtilityReader) -> Control:
    return Commit(_end_options(reader))


def _rollback(reader: UtilityReader) -> Control:
    chain = _end_options(reader)
    if not chain and reader.accept("to"):
        reader.accept("savepoint")
        return RollbackTo(reader.name("the name of a savepoint"))
    return Rollback(chain)


def _savepoint(reader: UtilityReader) -> Control:
    return SetSavepoint(reader.name("the name of a savepoint"))


def _release(reader: UtilityReader) -> Control:
    reader.accept("savepoint")
    return Release(reader.name("the name of a savepoint"))


def _set(reader: UtilityReader) -> Control:
    if _keyword(reader, "constraints"):
        return _set_constraints(reader)
    if reader.accept("session", "characteristics", "as", "transaction"):
        return _set_modes(reader, for_session=True)
    local = _keyword(reader, "session", "local") == "local"
    if reader.accept("transaction", "snapshot"):
        return SetSnapshot(reader.string("the result of pg_export_snapshot() as a string constant"))
    if _keyword(reader, "transaction"):
        return _set_modes(reader, for_session=False)
    if reader.accept("time", "zone"):
        return SetVariable("timezone", _time_zone(reader), local)
    if reader.accept("xml", "option"):
        return SetVariable("xmloption", reader.expect_one_of("document", "content"), local)
    if clause := _role_clause(reader):
        if not reader.accept("="):
            reader.accept("to")
        return SetVariable(clause, None if reader.accept("default") else _value(reader), local)
    name = _setting_name(reader)
    if reader.accept("from", "current"):
        return SetVariable(name, None, local, from_current=True)
    if name in _SHORT_FORMS:
        name = _SHORT_FORMS[name]
    elif not reader.accept("="):
        reader.expect("to")
    if reader.accept("default"):
        return SetVariable(name, None, local)
    values = reader.list_of(_value)
    if len(values) > 1 and name not in _LISTS:
        raise invalid_option(f"SET {name} takes only one argument")
    return SetVariable(name, quote_names(values) if name == "search_path" else ", ".join(values), local)


_SHORT_FORMS = {"names": "client_encoding", "schema": "search_path"}
_LISTS = ("datestyle", "search_path")


def _set_modes(reader: UtilityReader, *, for_session: bool) -> SetModes:
    if reader.key == END:
        raise reader.error(expected=_MODES)
    return SetModes(_modes(reader), for_session=for_session)


def _time_zone(reader: UtilityReader) -> str | None:
    if reader.accept("interval"):
        offset = INTERVAL.parse(_value(reader))
        reader.accept("hour", "to", "minute")
        return f"{offset.span / 3_600_000_000:f}"
    return None if reader.accept_one_of("default", "local") else _value(reader)


def _setting_name(reader: UtilityReader) -> str:
    return _dotted(reader, reader.name("the name of a setting")).lower()


def _role_clause(reader: UtilityReader) -> str:
    if reader.accept("session", "authorization") or reader.accept("authorization"):
        return "session_authorization"
    return _keyword(reader, "role") or ""


def _keyword(reader: UtilityReader, *words: str) -> str | None:
    """Consume one of the words, unless it begins the name of a custom setting, as in ``session.tenant``."""
    return None if reader.peek() == "." else reader.accept_one_of(*words)


def _reset(reader: UtilityReader) -> Control:
    special = {"all": "all", "time zone": "timezone", "transaction isolation level": "transaction_isolation"}
    phrase = reader.accept_phrase(special)
    name = special[phrase] if phrase else _role_clause(reader) or _setting_name(reader)
    return SetVariable(name, None, tag="RESET")


def _discard(reader: UtilityReader) -> Control:
    what = reader.expect_one_of("all", "plans", "sequences", "temp", "temporary")
    return Discard("temp" if what == "temporary" else what)


def _lock(reader: UtilityReader) -> Control:
    reader.accept("table")
    parts, texts, only = zip(*reader.list_of(_table), strict=True)
    mode = ACCESS_EXCLUSIVE_LOCK
    if reader.accept("in"):
        mode = next((one for one, words in KEYWORDS.items() if reader.accept(*words.split(), "mode")), 0)
        if not mode:
            raise reader.error(expected="a lock mode, such as SHARE MODE")
    named = tuple(zip(map(".".join, parts), texts, strict=True))
    return LockTables(named, mode, not reader.accept("nowait"), parts, only)


def _listen(reader: UtilityReader) -> Control:
    return Listen(reader.name("the name of a channel"), True)


def _unlisten(reader: UtilityReader) -> Control:
    return Listen("" if reader.accept("*") else reader.name("the name of a channel, or *"), False)


def _notify(reader: UtilityReader) -> Control:
    channel = reader.name("the name of a channel")
    if not reader.accept(","):
        return Notify(channel, "")
    if reader.key != STRING:
        raise reader.error(hint="The payload must be a string constant. Use pg_notify() for other values.")
    return Notify(channel, reader.take().value)


def _set_constraints(reader: UtilityReader) -> Control:
    parts = [] if reader.accept("all") else [reader.dotted_name("the name of a constraint, or ALL")]
    while parts and reader.accept(","):
        parts.append(reader.dotted_name("the name of a constraint"))
    is_deferred = reader.expect_one_of("deferred", "immediate") == "deferred"
    return SetConstraints(tuple(map(".".join, parts)) or None, is_deferred, tuple(parts))


def _truncate(reader: UtilityReader) -> Control:
    reader.accept("table")
    parts, _, only = zip(*reader.list_of(_table), strict=True)
    restart = reader.accept_phrase(("restart identity", "continue identity")) == "restart identity"
    return Truncate(tuple(map(".".join, parts)), restart, read_cascade(reader), parts, only)


def _table(reader: UtilityReader) -> tuple[tuple[str, ...], str, bool]:
    """The name of a table, its text without ONLY or ``*``, and whether it has ONLY."""
    only = reader.accept("only")
    in_parentheses = only and reader.accept("(")
    start = reader.start
    found = reader.dotted_name("the name of a table"), reader.slice(start, reader.end), only
    if in_parentheses:
        reader.expect(")")
    else:
        reader.accept("*")
    return found


def _create(reader: UtilityReader) -> Control | None:
    return read_create_materialized(reader) if reader.accept("materialized", "view") else _create_table_as(reader)


def _create_table_as(reader: UtilityReader) -> Control | None:
    """What follows CREATE, if it is TABLE ... AS; None, whatever was consumed, if it is not."""
    kind = reader.accept_token("local", "distributed", "replicated")
    is_temporary = accept_temporary(reader, kind)
    if not is_temporary:
        reader.accept("unlogged")
    if not reader.accept("table"):
        return None
    if_not_exists = reader.accept("if", "not", "exists")
    if not reader.is_label():
        return None
    parts = reader.dotted_name("the name of a table")
    name = ".".join(parts).removeprefix("public.")
    columns: list[str] = []
    if reader.accept("("):
        while reader.is_label():
            columns.append(reader.take().value)
            if not reader.accept(","):
                break
        if not reader.accept(")"):
            return None
    is_temporary |= name.startswith(f"{TEMPORARY_SCHEMA}.")
    name_end, parameters = reader.end, accept_storage(reader)
    clause = reader.text[name_end : reader.end]
    on_commit = (read_on_commit(reader) or OnCommit.PRESERVE_ROWS) if is_temporary else None
    accept_tablespace(reader)
    if not reader.accept("as"):
        return None
    if reader.key == END:
        raise reader.error(expected="a query")
    start = end = reader.start
    with_data = True
    while reader.key != END:
        if reader.accept("with", "no", "data"):
            with_data = False
        elif not reader.accept("with", "data"):
            reader.take()
            end = reader.end
    if "counters" in parameters:
        raise reader.unsupported("the parameter counters in CREATE TABLE AS")
    kind_word = "" if kind is None or is_temporary else kind.value.upper()
    name = name.removeprefix(f"{TEMPORARY_SCHEMA}.")
    query = reader.slice(start, end)
    return CreateTableAs(kind_word, name, tuple(columns), if_not_exists, query, with_data, on_commit, parts, clause)


def _dotted(reader: UtilityReader, name: str) -> str:
    while reader.accept("."):
        name += "." + reader.name("the rest of the name")
    return name


def _value(reader: UtilityReader) -> str:
    sign = "-" if not reader.accept("+") and reader.accept("-") else ""
    return sign + read_constant(reader, "a value")


def _show(reader: UtilityReader) -> Control:
    position = reader.start
    words: list[str] = []
    while reader.key != END:
        if reader.key == STRING and words:
            words.append(reader.string())
        elif reader.is_label():
            words.append(_dotted(reader, reader.take().value))
        else:
            raise reader.error(expected="what to show")
    if not words:
        raise reader.error(
            expected="CLUSTER, NODES, QUORUM, UNSHIPPED, TABLES, COLUMNS, INDEXES, CREATE TABLE, ALL or a setting"
        )
    return Show(tuple(words), position, reader.text)


def _alter(reader: UtilityReader) -> Control | None:
    return read_alter_cluster(reader) if reader.accept("cluster") else None


_READERS: dict[str, Callable[[UtilityReader], Control | None]] = {
    "alter": _alter,
    "begin": _begin,
    "start": _start,
    "commit": _commit,
    "end": _commit,
    "rollback": _rollback,
    "abort": _rollback,
    "savepoint": _savepoint,
    "release": _release,
    "set": _set,
    "reset": _reset,
    "discard": _discard,
    "lock": _lock,
    "listen": _listen,
    "unlisten": _unlisten,
    "notify": _notify,
    "declare": read_declare,
    "fetch": read_fetch,
    "move": partial(read_fetch, rows=False),
    "close": read_close,
    "show": _show,
    "create": _create,
    "refresh": read_refresh,
    "comment": _comment,
    "truncate": _truncate,
    "copy": read_copy,
    "prepare": read_prepare,
    "execute": read_execute,
    "explain": read_explain_execute,
    "deallocate": read_deallocate,
    "scatter": partial(read_exchange, push=True),
    "gather": partial(read_exchange, push=False),
    "evict": read_evict,
    "quarantine": read_quarantine,
    "checkpoint": lambda _: Checkpoint(),
    "vacuum": read_vacuum,
    "analyze": read_analyze,
    "analyse": read_analyze,
    "reindex": read_reindex,
}


def parse_control(text: str) -> Control | None:
    """The statement, if it is one of the session's own; None sends it on to the SQL parser.

    Raises:
        ProgrammingError: it begins like one of them and goes on wrongly (42601, with position and hint).
        NotSupportedError: a form that is left out.
    """
    first = next(scan(text), None)
    if first is not None and (access := _access_text(text, first)) is not None:
        return access
    read = _READERS.get(first.value) if first is not None and first.kind is TokenKind.WORD else None
    if first is None or read is None:
        return None
    tokens = tokenize(text)
    while tokens[-1].is_symbol(";"):
        tokens.pop()
    reader = UtilityReader(text, tokens)
    reader.take()
    control = read(reader)
    if control is not None:
        reader.expect_end()
    return control


def _access_text(text: str, first: Token) -> AccessText | None:
    """The statement that begins with `first`, if it is about roles, owners or privileges."""
    if not first.is_word("create", "alter", "drop", "grant", "revoke", "reassign"):
        return None
    tokens = list(islice(scan(text), None if first.is_word("alter") else LOOKAHEAD))  # OWNER TO follows a signature
    return AccessText(text) if is_access_statement(UtilityReader(text, tokens)) else None
