"""SHOW: returns definitions, cluster state and settings as rows.

These are statements so that embedded and remote clients get the same results::

    SHOW TABLES                       name, kind, columns, rows
    SHOW COLUMNS FROM t               column, type, nullable, default, key
    SHOW INDEXES [FROM t]             table, index, columns, unique, made by
    SHOW CREATE TABLE t               the DDL that makes the table and its indexes
    SHOW CLUSTER                      property, value: state, term, leader, log, quorum, members, counters
    SHOW NODES                        node, address, rank, state, role
    SHOW QUORUM                       why can or can't I write: by node and rank
    SHOW HOMES                        database, node, state: the voter that serves each distributed database
    SHOW UNSHIPPED                    table, node, rows: the DISTRIBUTED rows that each other member lacks
    SHOW EXCHANGES                    pid, command, phase, rows done, rows total
    SHOW TRANSACTION STATUS 'id'      what became of a transaction: committed, void or unknown
    SHOW ALL | name | TRANSACTION ISOLATION LEVEL
"""

import difflib
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any, Final

from exdbsql.cluster.information import ExchangeReport, MemberInfo
from exdbsql.commands.cluster_calls import ClusterSession, NodeCalls, SessionWait
from exdbsql.commands.configuration.setting_definitions import OF_TRANSACTION, shown_name
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.configuration.table_defaults import changed_defaults
from exdbsql.commands.context import CommandSession
from exdbsql.commands.syntax.control import Show
from exdbsql.commands.syntax.exchange_syntax import QUARANTINE_HINT
from exdbsql.common.result import Answer, ColumnInfo, Row, Shape
from exdbsql.monitoring.cluster_status import cluster_status
from exdbsql.monitoring.homes import home_statuses
from exdbsql.monitoring.verdict import ACCEPTED, LOCAL, cluster_warnings
from exdbsql.schema import sqlstate as states
from exdbsql.schema.bound.binder import shown_entry
from exdbsql.schema.changes.entries import security_of
from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.lexer.stored_names import SEPARATOR, split_name, without_prefixes
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.partitioning.partition_tree import leaves_of
from exdbsql.schema.model.printing.printer import (
    attachment_sql,
    comment_sql,
    create_sequence_sql,
    create_table_sql,
    row_security_sql,
    sequence_owner_sql,
)
from exdbsql.schema.model.script import identity_sql
from exdbsql.schema.model.withheld_tables import is_withheld
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.nested_types import is_user_defined, with_element
from exdbsql.schema.types.sql_types import enum_type


def _shape(kind: str, *columns: str) -> Shape:
    """Columns as ``"name"`` for text, ``"name:type"`` for others."""
    parts = [column.partition(":") for column in columns]
    return Shape(kind, tuple(ColumnInfo(name, type_name or "text") for name, _, type_name in parts))


def _answer(shape: Shape, rows: Sequence[Row]) -> Answer:
    return shape, list(rows), len(rows), None


def show(session: ClusterSession, statement: Show) -> Answer:
    """The rows of a SHOW statement.

    Raises:
        NotClusterError: about the cluster, where there is none.
        ProgrammingError: no such table, setting or thing to show.
    """
    try:
        return _show(session, statement)
    except Error as error:
        if error.position is None:
            error.position, error.statement = statement.position, statement.text
        if "quarantin" in statement.words[0]:
            error.hint = QUARANTINE_HINT
        raise


def _show(session: ClusterSession, statement: Show) -> Answer:
    match statement.words:
        case ("tables",):
            return _with_shown_names(session, _tables(session))
        case ("columns", "from" | "in", name):
            return _with_shown_names(session, _columns(shown_entry("tables", _table(session, name), session.names)))
        case ("indexes" | "index",):
            return _with_shown_names(session, _indexes(session.names, _own_tables(session)))
        case ("indexes" | "index", "from" | "in" | "on", name):
            return _with_shown_names(session, _indexes(session.names, [_table(session, name)]))
        case ("create", "table", name):
            text = _create_table(session.names, session.settings, _table(session, name).name)
            return _answer(_CREATE_TABLE, [(name, session.names.shown_sql(text))])
        case ("cluster",):
            return _cluster(session)
        case ("nodes",):
            return _nodes(session)
        case ("quorum",):
            return _quorum(session)
        case ("homes",):
            homes = home_statuses(session.engine.dictionary, session.cluster.replication)
            return _answer(_HOMES, [(one.database, one.node_id, one.state) for one in homes])
        case ("unshipped",):
            return _with_shown_names(session, _unshipped(session))
        case ("exchanges",):
            return _exchanges(session)
        case ("transaction", "status", transaction_id):
            return _setting("transaction_status", session.cluster.transaction_status(transaction_id))
        case ("all",):
            return _answer(_ALL, session.settings.all())
        case ("transaction", "isolation", "level"):
            return _setting("transaction_isolation", session.block.modes.isolation_name)
        case ("session", "authorization"):
            return _setting("session_authorization", session.settings.session_user)
        case ("time", "zone"):
            return _setting("timezone", session.settings.get("timezone"))
        case (name,) if name in OF_TRANSACTION:
            return _setting(name, session.block.modes.shown(name))
        case (name,):
            return _setting(name, _value_of(session, name))
    raise ProgrammingError(
        f"unrecognized SHOW target {' '.join(statement.words)!r}", sqlstate=states.SYNTAX_ERROR, hint=_FORMS
    )


_FORMS: Final = (
    "SHOW TABLES, COLUMNS FROM t, INDEXES [FROM t], CREATE TABLE t, CLUSTER, NODES, QUORUM, UNSHIPPED, ALL or a setting"
)


def _value_of(session: CommandSession, name: str) -> str:
    """A setting's value; where there is none, whoever asked may have meant another form of SHOW.

    Raises:
        ProgrammingError: 42704.
    """
    try:
        return session.settings.get(name.lower())
    except ProgrammingError as error:
        forms = ("tables", "indexes", "cluster", "nodes", "quorum", "homes", "unshipped", "exchanges")
        close = difflib.get_close_matches(name, forms, n=1, cutoff=0.75)
        if close:
            error.hint = f"did you mean SHOW {close[0].upper()}?"
        elif error.hint is None or not error.hint.startswith("did you mean"):
            error.hint = f"{_FORMS}; {error.hint}"
        raise


def _setting(name: str, value: str) -> Answer:
    return _answer(_shape("SHOW", shown_name(name)), [(value,)])


# --- the dictionary --------------------------------------------------------------------------------------------------

_TABLES: Final = _shape("SHOW", "table", "kind", "columns:integer", "rows:bigint")
_COLUMNS: Final = _shape("SHOW", "column", "type", "nullable:boolean", "default", "key")
_INDEXES: Final = _shape("SHOW", "table", "index", "columns", "unique:boolean", "made by")
_CREATE_TABLE: Final = _shape("SHOW", "table", "create table")
_ALL: Final = _shape("SHOW", "name", "setting")


def _table(session: CommandSession, name: str) -> Table:
    return session.dictionary.table(session.names.loosely(name, name.split(".", 1)))


def _own_tables(session: CommandSession) -> list[Table]:
    names = session.names
    return [table for table in names.dictionary.tables.values() if names.in_database(table.name)]


def _with_shown_names(session: CommandSession, answer: Answer) -> Answer:
    """An answer without stored names. A table outside the search path has its schema before it."""
    names = session.names

    def shown(value: object, is_table: bool) -> object:
        if not isinstance(value, str):
            return value
        if is_table and not names.is_visible(value):
            return ".".join(split_name(value)[1:])
        return without_prefixes(names.shown_sql(value))

    shape, rows = answer[0], answer[1] or ()
    tables = [column.name == "table" for column in shape.columns or ()]
    return _answer(shape, [tuple(map(shown, row, tables)) for row in rows])


def _tables(session: CommandSession) -> Answer:
    counts = session.engine.stats()["rows"]
    tables = sorted(_own_tables(session), key=lambda table: split_name(table.name))
    access, user = session.dictionary.access, session.settings.current_user
    hidden = [name for name in counts if not access.allows(user, ObjectKey("table", name), "SELECT")]
    hidden += [
        t.name for t in tables if any(is_withheld(session.dictionary, one) for one in leaves_of(session.dictionary, t))
    ]
    totals = {
        t.name: sum(counts.get(leaf.name, 0) for leaf in leaves_of(session.dictionary, t))
        for t in tables
        if t.partition_key and t.name in counts
    }
    counts = {**counts, **totals, **dict.fromkeys(hidden)}
    return _answer(
        _TABLES,
        [
            (t.name, "temporary" if t.is_temporary else t.kind.value.lower(), len(t.columns), counts.get(t.name, 0))
            for t in tables
        ],
    )


def _create_table(names: Names, settings: Settings, name: str) -> str:
    """All that makes the table: with its indexes, the sequences that its columns own, and its comments."""
    dictionary = names.dictionary
    table = _with_prefixes(shown_entry("tables", dictionary.table(name), names), names)
    indexes = [shown_entry("indexes", one, names) for one in dictionary.indexes_of(name)]
    security = shown_entry("policies", security_of(dictionary, name), names)
    owned = [s for _, s in sorted(dictionary.sequences.items()) if s.owned_by is not None and s.owned_by[0] == name]
    apart = [s for s in owned if s.owned_by is not None and table.column(s.owned_by[1]).identity is None]
    comments = [
        comment_sql(key, text)
        for key, text in sorted(dictionary.comments.items(), key=lambda item: (item[0].kind != "TABLE", item[0].part))
        if key.kind in ("TABLE", "COLUMN", "CONSTRAINT") and key.name == name
    ]
    return "\n".join(
        [
            *[f"{create_sequence_sql(s)};" for s in apart],
            create_table_sql(table, indexes, owned, changed_defaults(table, settings)),
            *attachment_sql(table),
            *identity_sql(dictionary, name),
            *[f"{sequence_owner_sql(s)};" for s in apart],
            *[f"{sql};" for sql in row_security_sql(name, security)],
            *[f"{comment};" for comment in comments],
        ]
    )


def _with_prefixes(table: Table, names: Names) -> Table:
    """`Names.shown_sql` qualifies only names with a prefix. This gives one to the hidden types and parents in public."""

    def name(stored: str) -> str:
        return stored if names.is_visible(stored) else SEPARATOR.join(("", *split_name(stored)))

    def column(one: Column) -> Column:
        declared = one.domain or one.type
        inner = declared.element or declared
        if not is_user_defined(inner) or names.is_visible(stored := relation_of(inner.name)):
            return one
        # Only the name of the type is printed.
        return replace(one, domain=None, type=with_element(declared, lambda _: enum_type(name(stored), ())))

    keys = tuple(
        key if key.parent == table.name else replace(key, parent=name(key.parent)) for key in table.foreign_keys
    )
    return replace(table, columns=tuple(map(column, table.columns)), foreign_keys=keys)


def _columns(table: Table) -> Answer:
    return _answer(
        _COLUMNS,
        [(c.name, str(c.domain or c.type), not c.not_null, c.default, _key_of(table, c.name)) for c in table.columns],
    )


def _key_of(table: Table, column: str) -> str | None:
    primary = table.declared_primary_key
    if primary is not None and column in primary.columns:
        return "primary key"
    return "unique" if any(column in unique.columns for unique in table.uniques) else None


def _indexes(names: Names, tables: Any) -> Answer:
    rows: list[Row] = []
    for table in sorted(tables, key=lambda table: table.name):
        for key in table.unique_keys:
            made_by = "primary key" if key is table.declared_primary_key else "unique"
            rows.append((table.name, key.name, ", ".join(key.columns), True, made_by))
        for index in (shown_entry("indexes", one, names) for one in names.dictionary.indexes_of(table.name)):
            columns = ", ".join((c.expression or c.name) + (" desc" if c.descending else "") for c in index.columns)
            if index.where is not None:
                columns += f" where {index.where}"
            rows.append(
                (table.name, index.name, columns, index.unique, "exclude" if index.exclusion else "create index")
            )
    return _answer(_INDEXES, rows)


# --- the cluster -----------------------------------------------------------------------------------------------------

_CLUSTER: Final = _shape("SHOW", "property", "value")
_NODES: Final = _shape("SHOW", "node:integer", "address", "rank:integer", "state", "role")
_HOMES: Final = _shape("SHOW", "database", "node:integer", "state")
_QUORUM: Final = _shape("SHOW", "node", "address", "rank:integer", "counts:integer", "state")


def _nodes(session: ClusterSession) -> Answer:
    report = session.cluster.node.quorum_report()
    return _answer(
        _NODES,
        [
            (
                m.node_id,
                m.addr,
                m.qrank,
                _with_silence(m) + (" (this node)" if m.is_self else ""),
                "leader" if m.is_leader else "",
            )
            for m in report.members
        ],
    )


def _quorum(session: ClusterSession) -> Answer:
    """One row for each node, then the sum and what follows from it."""
    report = session.cluster.node.quorum_report()
    rows: list[Row] = [
        (str(m.node_id), m.addr, m.qrank, m.qrank if m.counts else 0, _state_of(m)) for m in report.members
    ]
    rows.append(("sum", "", report.total_rank, report.present_rank, report.reason))
    return _answer(_QUORUM, rows)


def _state_of(member: MemberInfo) -> str:
    is_empty = member.state == "active" and not (member.counts or member.silent_s)
    return "active, without memory" if is_empty else _with_silence(member)


def _with_silence(member: MemberInfo) -> str:
    """A connected node that does not answer may be busy, hung or cut off."""
    return f"{member.state}, silent for {member.silent_s:.0f} s" if member.silent_s else member.state


def _cluster(session: ClusterSession) -> Answer:
    calls = session.cluster
    report = calls.node.quorum_report()
    state, info = calls.node.cluster_state(), calls.info()
    status = cluster_status(calls.replication)
    since = datetime.fromtimestamp(state.since, UTC).isoformat(" ", "seconds")
    facts: dict[str, Any] = {
        "node": info.node_id,
        "state": state.state,
        "since": since,
        "waits for": state.waits_for or "nothing",
        "can write to replicated tables": _may_write(calls, status.verdict.writes),
        "why": report.reason,
        "for": f"{report.since_ms / 1000:.1f} s",
        "cluster id": f"{state.cluster_id:016x}" if state.cluster_id else "none yet",
        "incarnation": f"{state.incarnation:x}",
        "role": state.role,
        "term": state.term,
        "leader": "none known" if state.leader is None else state.leader,
        "log: newest entry": state.last_index,
        "log: committed": state.commit,
        "log: applied here": state.applied,
        "members": len(report.members),
        "active nodes": info.n_active_nodes,
        "transactions of other nodes committed": info.rtrans_commit,
        "transactions of other nodes rolled back": info.rtrans_rback,
        "bytes sent": info.bytes_sent,
        "bytes received": info.bytes_recv,
    }
    tolerated = status.quorum.tolerated_failures
    facts["voters that may fail"] = "unknown: quorumCallback decides" if tolerated is None else tolerated
    if warnings := "\n".join(cluster_warnings(status)):
        facts["warnings"] = warnings
    if preferred := calls.node.operator.preferred_leaders():
        members = {member.node_id for member in report.members}
        facts["preferred leaders"] = ", ".join(
            str(one) if one in members else f"{one} (no member)" for one in preferred
        )
    if state.change:
        facts["change of members"] = state.change
    if state.reasons:
        facts["other nodes say"] = "\n".join(state.reasons)
    if status.verdict.remedy:
        facts["what helps"] = status.verdict.remedy
    return _answer(_CLUSTER, [(name, str(value)) for name, value in facts.items()])


def _may_write(calls: NodeCalls, writes: str) -> str:
    if writes == LOCAL:
        return "on this node alone"
    if calls.replication.confined:
        return "no: this node is a confined site"
    return "yes" if writes == ACCEPTED else "no"


def _unshipped(session: ClusterSession) -> Answer:
    counts = session.cluster.replication.node.exchange.unshipped(refresh=True)
    access, user = session.dictionary.access, session.settings.current_user
    rows = [
        (table, node, count if access.allows(user, ObjectKey("table", table), "SELECT") else None)
        for (table, node), count in sorted(counts.items())
        if session.names.in_database(table)
    ]
    return _answer(_shape("SHOW", "table", "node:integer", "rows:bigint"), rows)


def _exchanges(session: ClusterSession) -> Answer:
    access, user = session.dictionary.access, session.settings.current_user
    exchange = session.cluster.replication.node.exchange
    incoming = exchange.incoming() if access.has_role(user, "pg_read_all_stats") else []
    shown = [(None, f"SCATTER from node {origin}", progress) for origin, progress in incoming] + [
        (wait.pid, command, progress)
        for wait, command, progress in exchange.running()
        if isinstance(wait, SessionWait) and access.has_role(user, wait.role, "pg_read_all_stats")
    ]
    rows = [(pid, command, phase.name.lower(), done, total or None) for pid, command, (phase, done, total) in shown]
    return _answer(_shape("SHOW", "pid:integer", "command", "phase", "rows done:bigint", "rows total:bigint"), rows)


_EXCHANGE_COLUMNS: Final = ("table", "from node:integer", "to node:integer", "rows travelled:integer")


def exchange_answer(kind: str, report: ExchangeReport) -> Answer:
    """What SCATTER or GATHER moved: a row for each table and pair of nodes between which something travelled."""
    rows: list[Row] = [(*where, count) for where, count in sorted(report.travelled.items())]
    return _shape(kind, *_EXCHANGE_COLUMNS), rows, report.total, None


def eviction_answer(report: ExchangeReport) -> Answer:
    """The result of EVICT: for each table, the rows that it removed and the matching rows that stay."""
    rows: list[Row] = [(table, count, report.kept[table]) for table, count in sorted(report.evicted.items())]
    return (
        _shape("EVICT", "table", "rows evicted:integer", "rows kept:integer"),
        rows,
        sum(report.evicted.values()),
        None,
    )


def quarantine_answer(report: ExchangeReport) -> Answer:
    """The result of QUARANTINE: for each table, the changes that have left the quarantine and the matching ones that stay."""
    rows: list[Row] = [(table, count, report.kept[table]) for table, count in sorted(report.resolved.items())]
    shape = _shape("QUARANTINE", "table", "rows resolved:integer", "rows kept:integer")
    return shape, rows, sum(report.resolved.values()), None
