"""The functions on transaction IDs. Each has a name for ``xid8`` and an older one for ``bigint``."""

from collections.abc import Iterator
from functools import partial
from typing import Final

from exdbsql.engine.query.functions.coordination_functions import ask_ids
from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.txn.system.transaction_ids import FIRST_SITE_ID, refuse_site_id
from exdbsql.extensions.transaction_ids.types import read_snapshot, snapshot_text
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, TEXT, XID, XID8, SqlType
from exdbsql.schema.values.typed_value import CanonicalText

_of_session: Final = partial(Function.by, with_txn=True, volatility="stable")


def _is_visible(transaction_id: int, snapshot: CanonicalText) -> bool:
    _, xmax, running = read_snapshot(snapshot.text)
    if xmax < FIRST_SITE_ID:  # Otherwise the snapshot is none of ours.
        refuse_site_id(transaction_id)
    return transaction_id % 2**64 < xmax and transaction_id not in running


def _family(prefix: str, current: str, status: str, id_type: SqlType) -> Iterator[Function]:
    snapshot, listing = SqlType(f"{prefix}_snapshot"), f"{prefix}_snapshot_xip"
    yield _of_session(current, (), id_type, lambda txn: ask_ids(txn, "current"))
    yield _of_session(f"{current}_if_assigned", (), id_type, lambda txn: ask_ids(txn, "if_assigned"), nullable=True)
    yield _of_session(
        status, (id_type,), TEXT, lambda txn, one: ask_ids(txn, "status", one), nullable=True, volatility="volatile"
    )
    yield _of_session(
        f"{prefix}_current_snapshot",
        (),
        snapshot,
        lambda txn: CanonicalText(snapshot.name, snapshot_text(*ask_ids(txn, "snapshot"))),
    )
    yield Function.by(f"{prefix}_snapshot_xmin", (snapshot,), id_type, lambda one: read_snapshot(one.text)[0])
    yield Function.by(f"{prefix}_snapshot_xmax", (snapshot,), id_type, lambda one: read_snapshot(one.text)[1])
    yield Function.by(
        listing, (snapshot,), id_type, lambda one: [*zip(read_snapshot(one.text)[2])], rows=((listing, id_type),)
    )
    yield Function.by(f"{prefix}_visible_in_snapshot", (id_type, snapshot), BOOLEAN, _is_visible)


MODULE: Final = Module(
    functions=[
        *_family("pg", "pg_current_xact_id", "pg_xact_status", XID8),
        *_family("txid", "txid_current", "txid_status", BIGINT),
        Function("xid", (XID8,), XID, "({0} & 0xFFFFFFFF)"),
    ],
)
