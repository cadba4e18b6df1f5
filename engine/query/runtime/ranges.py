"""Scans one index range for each of several values of the leading columns."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, product
from typing import Any, Final

from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.reads import Reads

Part = tuple[Any, ...]


def ranges(
    txn: Reads,
    index: Index | TableStore,
    prefixes: Iterable[Part],
    low: Part,
    high: Part,
    low_inclusive: bool,
    high_inclusive: bool,
    items: bool = False,
) -> Iterator[Any]:
    """Rows (or their items) between the bounds behind each prefix; `low` and `high` are of one value, or empty."""
    read = txn.range_items if items else txn.range
    return chain.from_iterable(
        read(index, (*prefix, *low), (*prefix, *high), low_inclusive, high_inclusive) for prefix in prefixes
    )


NAMES: Final[dict[str, object]] = {"ranges": ranges, "product": product}
