"""Binds and validates partition keys."""

from exdbsql.engine.query.binder.definitions import ROW_REL, new_expression
from exdbsql.engine.query.definitions.expression_checks import is_volatile
from exdbsql.engine.query.definitions.index_functions import part_types
from exdbsql.engine.query.ir.zone_dependence import evaluated_in_utc
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_object
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.partitions import KeyPart
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import key_as_index
from exdbsql.schema.model.table_rules import require_order
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.syntax.nodes import Collate
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS, is_icu
from exdbsql.schema.types.partition_hash import key_hasher
from exdbsql.schema.types.sql_types import SqlType


def partition_key_types(dictionary: Dictionary, table: Table) -> list[SqlType]:
    """The type of each part of a table's partition key."""
    return part_types(table, key_as_index(table), dictionary)


def check_partition_key(dictionary: Dictionary, table: Table) -> None:
    """Raise an error unless every node and session would route a row alike."""
    assert table.partition_key is not None
    strategy, parts = table.partition_key
    for part in parts:
        if part.expression is not None:
            _check_expression(dictionary, table, part.expression)
    for part, kind in zip(parts, partition_key_types(dictionary, table), strict=True):
        require_order(part.name, kind)
        if strategy == "hash":
            key_hasher([kind])
        if (kind.element or kind).is_record:
            raise NotSupportedError("a composite type in a partition key is not supported")
        if (kind.element or kind).is_text:
            _check_collation(table, part, strategy)
        elif part.collation or part.operator_class:
            message = f"collations and text operator classes are not supported by type {kind}"
            raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH)


def _check_expression(dictionary: Dictionary, table: Table, text: str) -> None:
    _, _, value = new_expression(text, dictionary, table, ROW_REL, "an index expression")
    if is_volatile(value) or evaluated_in_utc(value) != value:
        raise invalid_object("functions in partition key expression must be marked IMMUTABLE")
    if any(find_all(parse_expression(text), Collate)):
        raise NotSupportedError("COLLATE inside a partition key expression is not supported")
    if not referenced_columns(text):
        raise invalid_object("cannot use constant expression as partition key")


def _check_collation(table: Table, part: KeyPart, strategy: str) -> None:
    columns = referenced_columns(part.expression) if part.expression else (part.name,)
    for name in filter(None, [part.collation, *(table.column(one).collation for one in columns)]):
        if name not in CODE_POINT_COLLATIONS and (strategy == "range" or not is_icu(name)):
            raise NotSupportedError(
                f'collation "{name}" in a {strategy} partition key is not supported',
                detail="Partition bounds compare text by code point.",
            )
