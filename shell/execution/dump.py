"""Writes a database as a SQL script. The source is a temporary backup, so that all parts have one snapshot."""

import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain, groupby
from operator import itemgetter
from pathlib import Path
from typing import Final

from exdbsql.backup.file_format import REPLICATED, BackupFile, open_backup
from exdbsql.backup.information import Progress
from exdbsql.backup.left_out_rows import nodes_with_other_rows, rows_of
from exdbsql.cluster.replica.file_spool import FileSpool
from exdbsql.commands.copy.writing import RowWriter
from exdbsql.commands.syntax.copy_options import CopyOptions
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.query import storage_compiler  # noqa: F401
from exdbsql.engine.query.binder.catalog_source import BoundSource
from exdbsql.engine.query.bound.refused_expressions import CHECKS_EXPRESSIONS, has_refused_expressions
from exdbsql.engine.query.catalog.object_names import ObjectNames
from exdbsql.engine.upgrade.respelling import respelled
from exdbsql.schema.bound.dump_script import DumpScript, large_object_script
from exdbsql.schema.bound.dump_settings import DUMP_HEADER
from exdbsql.schema.errors import ClusterError, NoQuorumError, OperationalError
from exdbsql.schema.lexer.identifiers import quote_names
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_PAGES, LARGE_OBJECTS
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.system_databases import is_initial
from exdbsql.schema.model.withheld_tables import require_rows
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.types.codec import pack, unpack_tuples

COPY_BYTES: Final = 4 << 20
"""A COPY into a replicated table ends after this much text, because a cluster limits the size of a transaction."""


def write_dump(
    connection: Connection,
    write: Callable[[bytes], object],
    progress: Progress,
    *,
    one_node: bool = False,
    allow_stale: bool = False,
) -> list[str]:
    """Dump the connection's database, and return warnings about what it lacks.

    A script has the node-local rows of one node. Unless `one_node` is set, it is an error if other members may have
    further ones. `allow_stale` is that of a backup.
    """
    name, _ = connection.target_description
    with tempfile.TemporaryDirectory(prefix="exdbsql-dump-") as folder:
        path = Path(folder) / "backup"
        back_up = partial(
            connection.backup,
            path,
            allow_stale=allow_stale,
            progress=lambda done, total: progress(done, total and 2 * total),
        )
        try:
            info, unreachable = back_up(all_nodes=not one_node), None
        except ClusterError as error:  # The node-local tables may all belong to other databases.
            if one_node or (isinstance(error, NoQuorumError) and not allow_stale):  # Its hint names both options.
                raise
            info, unreachable = back_up(all_nodes=False), error
        with open_backup(path, lambda done, total: progress(info.rows + done, 2 * info.rows)) as backup:
            dictionary = respelled(backup.manifest.dictionary)
            database = name if dictionary.has_database(name) else ""
            script = DumpScript(dictionary, database)
            require_rows(dictionary, [*script.tables, LARGE_OBJECTS])
            has_own_tables = any(table.kind is not TableKind.REPLICATED for table in script.tables)
            if has_own_tables and unreachable:
                raise _incomplete(
                    "may lack LOCAL and DISTRIBUTED rows of other nodes", info.node_id, unreachable.message
                )
            if nodes := nodes_with_other_rows(backup, [info.node_id], script.tables):
                raise _incomplete(f"would lack {rows_of(nodes)}", info.node_id)
            definitions = list(script.before_rows())
            if is_unchecked := has_refused_expressions(dictionary):
                definitions.insert(len(DUMP_HEADER), f"SET {CHECKS_EXPRESSIONS} = off;")
            _write_statements(write, definitions)
            waiting = _WaitingRows(FileSpool(Path(folder)))
            for data in _rows(backup, script, waiting):
                write(data)
            metadata, pages = (chain.from_iterable(waiting.of(one.id)) for one in (LARGE_OBJECTS, LARGE_OBJECT_PAGES))
            oid = dictionary.oid_of.database_key(database)
            _write_statements(write, large_object_script(dictionary.access, oid, metadata, pages))
            _write_statements(write, script.after_rows(dict(backup.manifest.sequences)))
            _write_statements(write, [f"RESET {CHECKS_EXPRESSIONS};"] * is_unchecked)
    used = (one for one in sorted(dictionary.databases) if not is_initial(dictionary, one))
    others = [other or info.database for other in used if other != database]
    warnings = [f"other databases are not included: {', '.join(others)}"] if others else []
    if info.cluster_id and has_own_tables and (one_node or dictionary.access.admissions or not info.is_current):
        warnings.append(f"LOCAL and DISTRIBUTED tables have only the rows of node {info.node_id}")
    if not info.is_current:
        warnings.append(f"node {info.node_id} was detached or had no quorum, so the dump may lack recent commits")
    return warnings


def _incomplete(problem: str, node_id: int, detail: str | None = None) -> OperationalError:
    return OperationalError(
        f"the dump {problem}",
        sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
        detail=detail,
        hint=f"To dump only those of node {node_id}, give --one-node. To save all rows, use exdbsql backup.",
    )


def _write_statements(write: Callable[[bytes], object], statements: Iterable[str]) -> None:
    for statement in statements:
        write(f"{statement}\n\n".encode())


class _WaitingRows:
    """Keeps chunks of the backup on disk until it is their table's turn."""

    def __init__(self, spool: FileSpool) -> None:
        self._spool = spool
        self._positions: dict[int, list[int]] = defaultdict(list)

    def add(self, chunk: bytes) -> None:
        self._positions[unpack_tuples(chunk)[1]].append(len(self._spool))
        self._spool.append(chunk)

    def of(self, table_id: int) -> Iterator[Iterable[tuple[object, ...]]]:
        return (unpack_tuples(self._spool[at])[3] for at in self._positions.pop(table_id, ()))


def _rows(backup: BackupFile, script: DumpScript, waiting: _WaitingRows) -> Iterator[bytes]:
    """Replicated tables come in the order of the backup. The others wait until the tables that they reference are done."""
    tables = {table.id: table for table in script.tables}
    chunks = (unpack_tuples(chunk) for chunk, count in backup.chunks(REPLICATED) if count)
    for table_id, group in groupby(chunks, itemgetter(1)):
        if table_id in tables:
            yield from _copy(script, tables[table_id], (chunk[3] for chunk in group))
        elif table_id in (LARGE_OBJECTS.id, LARGE_OBJECT_PAGES.id):
            for one in group:
                waiting.add(pack(one))
    for chunk, count in backup.chunks(backup.manifest.info.node_id):
        if count:
            waiting.add(chunk)
    for table in script.tables:
        yield from _copy(script, table, waiting.of(table.id))


def _copy(script: DumpScript, table: Table, batches: Iterable[Iterable[tuple[object, ...]]]) -> Iterator[bytes]:
    positions = [at for at, column in enumerate(table.columns) if column.generated is None]
    names = [table.columns[at].name for at in positions]
    objects = ObjectNames(BoundSource(script.names))
    writer = RowWriter(names, [table.columns[at].type for at in positions], CopyOptions(), lambda: objects)
    columns = f" ({quote_names(names)})" if names else ""
    written = 0
    for rows in batches:
        if not written:
            yield f"COPY {script.names.qualified(table.name)}{columns} FROM stdin;\n".encode()
        text = writer.text([tuple(row[at] for at in positions) for row in rows])
        yield text
        written += len(text)
        if written > COPY_BYTES and table.kind is TableKind.REPLICATED:
            yield b"\\.\n\n"
            written = 0
    if written:
        yield b"\\.\n\n"
