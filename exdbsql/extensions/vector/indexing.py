"""The operator classes of hnsw and ivfflat. Search is exact, so these indexes are only validated and recorded."""

import re
from collections.abc import Mapping
from functools import partial
from typing import Final

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass
from exdbsql.schema.errors import invalid_argument, value_too_large
from exdbsql.schema.types.sql_types import SqlType

_OPTIONS: Final = {
    "hnsw": {"m": range(2, 101), "ef_construction": range(4, 1001)},
    "ivfflat": {"lists": range(1, 32_769)},
}
_MOST_DIMENSIONS: Final = {"vector": 2000, "halfvec": 4000, "bit": 64_000}
_NUMBER: Final = re.compile(r"\s*[-+]?\d{1,9}(\.\d*)?\s*", re.ASCII)


def _option(method: str, name: str, text: str) -> int:
    allowed = _OPTIONS[method].get(name)
    if allowed is None:
        raise invalid_argument(f'unrecognized parameter "{name}"')
    if not _NUMBER.fullmatch(text):
        raise invalid_argument(f'invalid value for integer option "{name}": {text}')
    if (number := round(float(text))) not in allowed:
        detail = f'Valid values are between "{allowed[0]}" and "{allowed[-1]}".'
        raise invalid_argument(f'value {text} out of bounds for option "{name}"', detail=detail)
    return number


def _check(method: str, metric: str, kind: SqlType, options: Mapping[str, str]) -> None:
    numbers = {name: _option(method, name, text) for name, text in options.items()}
    if kind.length is None:
        raise invalid_argument("column does not have dimensions")
    if kind.length > (most := _MOST_DIMENSIONS.get(kind.name, kind.length)):
        raise value_too_large(f"column cannot have more than {most} dimensions for {method} index")
    if numbers.get("ef_construction", 64) < 2 * numbers.get("m", 16):
        raise invalid_argument("ef_construction must be greater than or equal to 2 * m")
    if method == "ivfflat" and metric in ("ip", "cosine") and kind.length == 1:
        raise invalid_argument("dimensions must be greater than one for this opclass")


_METRICS: Final = {
    **{("hnsw", name): ("l2", "ip", "cosine", "l1") for name in ("vector", "halfvec", "sparsevec")},
    **{("ivfflat", name): ("l2", "ip", "cosine") for name in ("vector", "halfvec")},
    ("hnsw", "bit"): ("hamming", "jaccard"),
    ("ivfflat", "bit"): ("hamming",),
}
OPERATOR_CLASSES: Final = (
    *(OperatorClass(f"{name}_ops", "btree", name, True) for name in ("vector", "halfvec", "sparsevec")),
    *(
        OperatorClass(
            f"{name}_{metric}_ops", method, name, (method, name, metric) == ("ivfflat", "vector", "l2"),
            check=partial(_check, method, metric),
        )
        for (method, name), metrics in _METRICS.items()
        for metric in metrics
    ),
)  # fmt: skip
