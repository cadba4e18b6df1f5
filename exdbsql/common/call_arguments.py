"""Validates the arguments of cluster operations for embedded and remote connections.

Validation precedes sending. Otherwise a wrong type would fail in the listener thread or on another node, without the
caller's context. Each check raises InvalidParameterError.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from exdbsql.cluster.information import CONNECTED, ExchangeNodes
from exdbsql.cluster.parameters import MAX_NODE_ID, ClusterWindow, check_int, check_str, wrong


def check_window(window: ClusterWindow) -> ClusterWindow:
    """The bounds of a window, which were checked when they were made."""
    if not isinstance(window, ClusterWindow):
        raise wrong("window", f"expected a ClusterWindow, got {type(window).__name__} {window!r}")
    return window


def check_tables(tables: Sequence[str] | None) -> list[str] | None:
    """Names of tables, or None for all."""
    return None if tables is None else [check_str("tables", name) for name in _listed("tables", tables)]


def check_nodes(nodes: ExchangeNodes) -> ExchangeNodes:
    """The nodes of a scatter or gather."""
    return nodes if nodes is None or (isinstance(nodes, str) and nodes == CONNECTED) else _ids(nodes)


def _ids(nodes: Sequence[int]) -> list[int]:
    return [check_int("nodes", one, 0, MAX_NODE_ID) for one in _listed("nodes", nodes)]


def check_where(where: object) -> str | dict[str, str] | None:
    """A condition, the conditions by table, or None."""
    if where is None or isinstance(where, str):
        return where
    if not isinstance(where, Mapping):
        raise wrong("where", f"expected a string or a dict, got {type(where).__name__}", '{"price": "site = 3"}')
    return {check_str("where", table): check_str("where", condition) for table, condition in where.items()}


def check_eviction(tables: Sequence[str], nodes: Sequence[int]) -> tuple[list[str], list[int]]:
    """The tables and nodes of an eviction, which has no default for them."""
    names, ids = check_tables(tables), None if nodes is None else _ids(nodes)
    if names is None or not ids:
        raise wrong("tables" if names is None else "nodes", "evict() needs them listed", 'evict(["reading"], [0])')
    return names, ids


def _listed(parameter: str, given: Any) -> list[Any]:
    """What was given as a list; a text is none, though Python would take its letters one by one."""
    if not isinstance(given, (str, bytes)):
        try:
            return list(given)
        except TypeError:
            pass
    raise wrong(parameter, f"expected a list, got {type(given).__name__} {given!r}", f"[{given!r}], or None for all")
