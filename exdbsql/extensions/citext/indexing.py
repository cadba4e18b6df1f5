"""The operator classes of citext. Text is ordered by code point, so both have the same order."""

from typing import Final

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass

OPERATOR_CLASSES: Final = (
    *(OperatorClass("citext_ops", method, "citext", is_default=True) for method in ("btree", "hash")),
    OperatorClass("citext_pattern_ops", "btree", "citext"),
)
