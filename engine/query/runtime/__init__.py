"""Functions that generated code calls.

`ALL_NAMES` is the globals that every generated function starts from. A public function of one of the `_EXPORTING`
modules is among them.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`.
"""

import math
from collections import Counter, defaultdict
from decimal import Decimal, localcontext
from itertools import compress, islice, product
from operator import add, itemgetter
from typing import Final

from exdbsql.engine.query.runtime import (
    aggregation,
    arithmetic,
    changes,
    datetimes,
    letter_case,
    ordering,
    ranges,
    relations,
    text,
)
from exdbsql.engine.query.runtime.digests import table_digest
from exdbsql.engine.query.runtime.real_sums import sum_real
from exdbsql.engine.query.runtime.regular_expressions import regexp_ilike, regexp_like
from exdbsql.engine.query.runtime.window_frames import RUNNING, WHOLE, WindowFrame, offset_of
from exdbsql.engine.query.runtime.window_ranges import SKIPPED
from exdbsql.engine.query.runtime.windows import SortColumn, Windowed
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.sql_types import GUARD_NAMES
from exdbsql.schema.values.infinity import midnight
from exdbsql.schema.values.session_zone import with_zone, without_zone

_EXPORTING: Final = aggregation, arithmetic, datetimes, letter_case, ordering, relations, text
_OF_PYTHON: Final = Counter, Decimal, add, compress, defaultdict, islice, itemgetter, localcontext, math, product
_OF_WINDOWS: Final = SortColumn, Windowed, WindowFrame
_OTHERS: Final = give_way, ranges.ranges, regexp_ilike, regexp_like, sum_real, table_digest, with_zone, without_zone

ALL_NAMES: Final[dict[str, object]] = {
    **GUARD_NAMES,
    **{
        name: value
        for module in _EXPORTING
        for name, value in vars(module).items()
        if not name.startswith("_") and getattr(value, "__module__", None) == module.__name__
    },
    **{one.__name__: one for one in (*_OF_PYTHON, *_OF_WINDOWS, *_OTHERS)},
    **changes.NAMES,
    "date_to_timestamp": midnight,
    "preempted": preempted,
    "window_offset_of": offset_of,
    "yielding": yielding,
    "EMPTY": relations.EMPTY,
    "NO_SUM": aggregation.NO_SUM,
    "NO_VALUE": frozenset((None,)),
    "NUMERIC_CONTEXT": arithmetic.NUMERIC_CONTEXT,
    "RUNNING_FRAME": RUNNING,
    "SKIPPED": SKIPPED,
    "WHOLE_PARTITION": WHOLE,
}
