"""Finds the LOCAL and DISTRIBUTED rows of a backup that a dump, a copy or a restore of only some nodes would lack."""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final

from exdbsql.backup.file_format import BackupFile
from exdbsql.backup.information import BackupInfo
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.types.codec import pack, unpack_tuples

ROWS_PER_PASS: Final = 4_000_000
"""Limits the memory for the hashes of rows."""


def nodes_with_other_rows(backup: BackupFile, kept: Collection[int], tables: Collection[Table]) -> list[int]:
    """The nodes outside of `kept` with a LOCAL row in `tables`, or a DISTRIBUTED row that no kept node has."""

    def chunks(node: int) -> Iterator[bytes]:
        return (chunk for chunk, count in backup.chunks(node, reports_progress=False) if count)

    return nodes_with_other_chunks(chunks, backup.manifest.info, kept, tables)


def nodes_with_other_chunks(
    chunks: Callable[[int], Iterable[bytes]], info: BackupInfo, kept: Collection[int], tables: Collection[Table]
) -> list[int]:
    """The same without a file. `chunks` gives those of a node that have rows, and is called repeatedly."""
    local = {one.id for one in tables if one.kind is TableKind.LOCAL}
    distributed = {one.id for one in tables if one.kind is TableKind.DISTRIBUTED}
    passes = 1 + info.rows // ROWS_PER_PASS

    def hashes(nodes: Iterable[int], part: int) -> Iterator[int]:
        found = (hash(row) for node in nodes for row in _rows(chunks(node), distributed))
        return (one for one in found if one % passes == part)

    def has_other_rows(node: int) -> bool:
        if any(_rows(chunks(node), local)):
            return True
        for part in range(passes):
            if lacking := set(hashes([node], part)):
                lacking.difference_update(hashes(kept, part))
            if lacking:
                return True
        return False

    return [node for node in info.nodes if node not in kept and has_other_rows(node)]


def rows_of(nodes: Collection[int]) -> str:
    """Name the node-local rows of some nodes in a message."""
    return f"LOCAL and DISTRIBUTED rows of node{'s' * (len(nodes) > 1)} {', '.join(map(str, sorted(nodes)))}"


def _rows(chunks: Iterable[bytes], table_ids: Collection[int]) -> Iterator[bytes]:
    for chunk in chunks if table_ids else ():
        if (content := unpack_tuples(chunk))[1] in table_ids:
            yield from (pack([content[1], row]) for row in content[3])
