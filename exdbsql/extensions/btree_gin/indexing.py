"""The operator classes. They have no terms, because an index compares the values of such a column."""

from typing import Final

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass
from exdbsql.extensions.btree_gin import INDEXED_TYPES
from exdbsql.schema.types.registry import TYPES

OPERATOR_CLASSES: Final = tuple(
    OperatorClass(name, "gin", TYPES.by_short_name[kind].name, is_default=True) for name, kind in INDEXED_TYPES.items()
)
