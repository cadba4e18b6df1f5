"""Transaction IDs and snapshots (PostgreSQL's manual, section 9.26)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "transaction_ids",
    None,
    "transaction IDs and snapshots",
    types=("pg_snapshot", "txid_snapshot"),
    functions=(
        *(
            "xid",
            "pg_current_xact_id",
            "pg_current_xact_id_if_assigned",
            "pg_xact_status",
            "pg_current_snapshot",
        ),
        *("pg_snapshot_xmin", "pg_snapshot_xmax", "pg_snapshot_xip", "pg_visible_in_snapshot"),
        *("txid_current", "txid_current_if_assigned", "txid_status", "txid_current_snapshot"),
        *("txid_snapshot_xmin", "txid_snapshot_xmax", "txid_snapshot_xip", "txid_visible_in_snapshot"),
    ),
)
