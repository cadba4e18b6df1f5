"""Reads the commits that releases up to 0.5.0 logged under EARLY_DATA_SEND.

Their rows precede them in parts (:mod:`exdbsql.replication.large.value_parts`), each a list of a table ID, keys and
rows. The entry lists by table the keys that were withdrawn afterwards, and its write set has the remaining changes::

    ["commit of parts", token, token of the parts, number of parts, withdrawn keys, write set]
"""

from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.txn.certifying.moved_rows import with_origins_of
from exdbsql.engine.txn.certifying.write_set import TableWrites, WriteSet, key_from_wire, rows_by_key
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types import codec

COMMIT: Final = "commit of parts"


def put_together(parts: list[bytes], withdrawn: list[Any], rest: WriteSet) -> WriteSet:
    """Return the whole write set of a commit. Raises ProtocolError."""
    tables: dict[int, dict[Key, Row | None]] = {}
    try:
        for data in parts:
            table_id, keys, rows = codec.unpack_tuples(data)
            tables.setdefault(table_id, {}).update(rows_by_key(keys, rows))
        for table_id, keys in withdrawn:
            for key in map(key_from_wire, keys):
                tables.get(table_id, {}).pop(key, None)
    except (TypeError, ValueError) as problem:
        raise ProtocolError(f"invalid row data: {problem}") from problem
    whole = []
    for writes in rest.tables:
        rows = tables.pop(writes.table_id, {})
        rows.update(writes.rows)
        whole.append(TableWrites(writes.table_id, writes.shape, with_origins_of(writes.rows, rows), writes.keys))
    return WriteSet(rest.snapshot_position, tuple(whole), rest.read_set, rest.waivers, rest.stamp)
