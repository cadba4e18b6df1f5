"""Functions that generated code calls.

Each module gives its functions in a table `NAMES`; `ALL_NAMES` is the globals that every generated function starts from.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`.
"""

from typing import Final

from exdbsql.engine.query.runtime import (
    aggregation,
    arithmetic,
    changes,
    datetimes,
    digests,
    ordering,
    ranges,
    regular_expressions,
    relations,
    text,
    windows,
)
from exdbsql.engine.query.runtime.real_sums import sum_real
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.sql_types import GUARD_NAMES

ALL_NAMES: Final[dict[str, object]] = {
    **GUARD_NAMES,
    **arithmetic.NAMES,
    **text.NAMES,
    **regular_expressions.NAMES,
    **datetimes.NAMES,
    "give_way": give_way,
    "preempted": preempted,
    "yielding": yielding,
    "sum_real": sum_real,
    **aggregation.NAMES,
    **relations.NAMES,
    **ordering.NAMES,
    **ranges.NAMES,
    **changes.NAMES,
    **windows.NAMES,
    **digests.NAMES,
}
