"""Functions on sessions, and those behind ``pg_settings`` and ``pg_timezone_names``."""

from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from math import isnan
from time import monotonic, sleep
from typing import Any, Final
from zoneinfo import ZoneInfo

from exdbsql.engine.query.functions import monitoring_functions
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.schema.base.outside_data import zone_names
from exdbsql.schema.base.preemption import give_way
from exdbsql.schema.types.sql_types import BOOLEAN, DOUBLE, INTEGER, INTERVAL, TEXT, TIMESTAMPTZ, array_of
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.interval_arithmetic import add_interval

_SLICE_S: Final = 0.02
"""A cancellation takes effect only between two calls of `sleep`."""

_SETTING_COLUMNS: Final = (
    *((name, TEXT) for name in ("name", "setting", "unit", "category", "short_desc", "extra_desc", "context")),
    *((name, TEXT) for name in ("vartype", "source", "min_val", "max_val")),
    ("enumvals", array_of(TEXT)),
    *((name, TEXT) for name in ("boot_val", "reset_val", "sourcefile")),
    ("sourceline", INTEGER),
    ("pending_restart", BOOLEAN),
)
_ZONE_COLUMNS: Final = (("name", TEXT), ("abbrev", TEXT), ("utc_offset", INTERVAL), ("is_dst", BOOLEAN))

FUNCTION_VIEWS: Final = {
    "pg_locks": "pg_lock_status",
    **monitoring_functions.VIEWS,
    "pg_settings": "pg_show_all_settings",
    "pg_timezone_names": "pg_timezone_names",
}
"""System views whose rows a function computes at each execution."""


def _sleep(transaction: Any, time: float | Interval | datetime) -> str:
    now = datetime.now(UTC)
    if isinstance(time, Interval):
        time = add_interval(now, time)
    if isinstance(time, datetime):
        time = float(time.isoformat()) if isinstance(time, Infinite) else (time - now).total_seconds()
    end = monotonic() + (0 if isnan(time) else time)
    session = None if transaction is None else transaction.given_values.settings
    with nullcontext() if session is None else session.blocking():
        while (remaining := end - monotonic()) > 0:
            sleep(min(remaining, _SLICE_S))
            give_way()
    return ""


def _settings(transaction: Any) -> list[tuple[Any, ...]]:
    session = None if transaction is None else transaction.given_values.settings
    rows = [] if session is None else session.describe()
    return [tuple(t.coerce(row.get(name)) for name, t in _SETTING_COLUMNS) for row in rows]


def _zones() -> list[tuple[Any, ...]]:
    clocks = {name: datetime.now(ZoneInfo(name)) for name in sorted(zone_names().values())}
    return [
        (
            name,
            now.tzname(),
            Interval(microseconds=(now.utcoffset() or timedelta()) // timedelta.resolution),
            bool(now.dst()),
        )
        for name, now in clocks.items()
    ]


FUNCTIONS: Final = [
    *(
        Function(name, (t,), TEXT, "pg_sleep(txn, {0})", names=(("pg_sleep", _sleep),), volatility="volatile")
        for name, t in (("pg_sleep", DOUBLE), ("pg_sleep_for", INTERVAL), ("pg_sleep_until", TIMESTAMPTZ))
    ),
    Function(
        "pg_show_all_settings",
        (),
        TEXT,
        "all_settings(txn)",
        nullable=True,
        names=(("all_settings", _settings),),
        rows=_SETTING_COLUMNS,
        volatility="volatile",
    ),
    *monitoring_functions.FUNCTIONS,
    Function("pg_timezone_names", (), TEXT, "all_zones()", names=(("all_zones", _zones),), rows=_ZONE_COLUMNS),
]
