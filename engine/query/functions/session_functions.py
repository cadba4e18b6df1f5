"""Functions on sessions."""

from contextlib import nullcontext
from datetime import UTC, datetime
from math import isnan
from time import monotonic, sleep
from typing import Any, Final

from exdbsql.engine.query.functions import monitoring_functions
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.types.sql_types import DOUBLE, INTERVAL, TEXT, TIMESTAMPTZ
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.interval_arithmetic import add_interval

_SLICE_S: Final = 0.02
"""A cancellation takes effect only between two calls of `sleep`."""


def _sleep(transaction: Any, time: float | Interval | datetime) -> str:
    now = datetime.now(UTC)
    if isinstance(time, Interval):
        time = add_interval(now, time)
    if isinstance(time, datetime):
        time = float(time.isoformat()) if isinstance(time, Infinite) else (time - now).total_seconds()
    end = monotonic() + (0 if isnan(time) else time)
    session = None if transaction is None else transaction.given_values.settings
    if transaction is not None and transaction.given_values.locker is not None:
        transaction.given_values.locker.on_wait()
    with nullcontext() if session is None else session.blocking():
        while (remaining := end - monotonic()) > 0:
            sleep(min(remaining, _SLICE_S))
            give_way()
    return ""


FUNCTIONS: Final = [
    *(
        Function(name, (t,), TEXT, "pg_sleep(txn, {0})", names=(("pg_sleep", _sleep),), volatility="volatile")
        for name, t in (("pg_sleep", DOUBLE), ("pg_sleep_for", INTERVAL), ("pg_sleep_until", TIMESTAMPTZ))
    ),
    *monitoring_functions.FUNCTIONS,
]
