"""Keeps what a reader has learned about its snapshot."""

from typing import Any

from exdbsql.engine.mvcc.tables.storage import View


def scan_state(view: View) -> dict[object, Any]:
    """Return a dict that keeps data between reads, for as long as the snapshot stays the same."""
    if not hasattr(view, "scan_state") or view.scan_state[0] != view.snapshot:
        view.scan_state = view.snapshot, {}
    return view.scan_state[1]
