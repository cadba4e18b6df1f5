"""Converts the row of a partition to the row type of a table above it. The fields are matched by name."""

from collections.abc import Sequence

from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import note_names
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.sql_types import SqlType


def is_partition_row(dictionary: Dictionary, source: SqlType | None, target: SqlType | None) -> bool:
    """Whether `source` is the row type of a partition, at any depth, of the table with the row type `target`."""
    if not (isinstance(source, Composite) and isinstance(target, Composite)) or source.name == target.name:
        return False
    table = dictionary.tables.get(relation_of(source.name))
    if table is None:
        return False
    above = [one.name for one in ancestors_of(dictionary, table)]
    note_names(table.name, *above)
    return relation_of(target.name) in above


def have_same_columns(source: SqlType, target: SqlType) -> bool:
    """Whether two types belong to tables with equal columns, in any order."""
    are_tables = all(isinstance(one, Composite) and one.source == "table" for one in (source, target))
    return are_tables and dict(source.attributes or ()) == dict(target.attributes or ())


def as_parent_row(dictionary: Dictionary, value: Expr, target: SqlType) -> Expr:
    """The converted row if `is_partition_row` holds, and otherwise `value`."""
    return by_name(value, target) if is_partition_row(dictionary, value.type, target) else value


def as_common_rows(dictionary: Dictionary, values: Sequence[Expr]) -> list[Expr]:
    """Convert the rows of partitions to the highest table whose row type one of the values or arrays has."""
    kinds = (one.type and (one.type.element or one.type) for one in values)
    for target in dict.fromkeys(kind for kind in kinds if isinstance(kind, Composite)):
        values = [as_parent_row(dictionary, one, target) for one in values]
    return list(values)


def by_name(row: Expr, target: SqlType) -> Expr:
    """Convert a row. A field is missing only while ALTER TABLE, which binds views again, has not reached all tables."""
    given, shape = shape_of(row.known_type).names, shape_of(target)
    names = (
        ("make_record", shape),
        ("positions", tuple(given.index(name) if name in given else -1 for name in shape.names)),
    )
    template = "make_record(*map((*{0}.values, None).__getitem__, positions))"
    return Call(target, row.nullable, "cast", template, (row,), names=names)
