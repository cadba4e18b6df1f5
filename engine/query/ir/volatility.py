"""Classifies expressions by volatility.

A non-volatile result may be reused. A volatile function must be called exactly as often as SQL specifies.
"""

from __future__ import annotations

from typing import Any, Final

from exdbsql.engine.query.ir.expressions import Call
from exdbsql.engine.query.ir.plan import walk

VOLATILE: Final = frozenset(
    {
        "random",
        "setseed",
        "gen_random_uuid",
        "clock_timestamp",
        "timeofday",
        "set_config",
        "pg_backend_pid",
        "pg_cancel_backend",
        "pg_export_snapshot",
        "pg_stat_get_activity",
        "pg_sleep",
        "pg_sleep_for",
        "pg_sleep_until",
        "pg_show_all_settings",
    }
)
"""Functions that need not give the same twice within a statement; besides them there are those that use the transaction."""

_WITH_EFFECTS: Final = ("nextval", "setval", "pg_notify", "pg_advisory_", "pg_try_advisory_")
"""Prefixes of the functions that change state through the transaction."""


def gives_the_same(value: Any) -> bool:
    """Whether all functions that are called in a plan or an expression give the same for the same."""
    if is_volatile(value):
        return False
    functions = [function for item in walk(value) if isinstance(item, Call) for _, function in item.names]
    return all(
        str(getattr(f, "__module__", None)).startswith("exdbsql.") for f in functions if not isinstance(f, (str, tuple))
    )


def is_volatile(value: Any) -> bool:
    """Whether one of ours is called that need not; the program's functions are taken to give the same."""
    return any(isinstance(item, Call) and (item.name in VOLATILE or "txn." in item.template) for item in walk(value))


def differs_per_call(value: Any) -> bool:
    """Like `is_volatile`, but without the functions that only read the session's state, such as ``current_user``."""
    return any(
        isinstance(item, Call) and (item.name in VOLATILE or item.name.startswith(_WITH_EFFECTS))
        for item in walk(value)
    )
