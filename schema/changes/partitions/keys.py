"""The rules of partition keys, and of the indexes and constraints of a partitioned table."""

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_object, invalid_table
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.partitions import KeyPart
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_members import key_columns


def check_key_columns(table: Table) -> None:
    """The columns of a new key exist and are not generated. The query layer checks its types and expressions."""
    for name in key_columns(table):
        if not table.has_column(name):
            message = f'column "{name}" named in partition key does not exist'
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN)
        if table.column(name).generated is not None:
            raise invalid_object(
                "cannot use generated column in partition key", detail=f'Column "{name}" is a generated column.'
            )


def require_outside_key(table: Table, column: str, verb: str) -> None:
    """Raise 42P16 if the partition key reads a column that is dropped or altered."""
    if column in key_columns(table):
        message = f'cannot {verb} column "{column}" because it is part of the partition key of relation "{table.name}"'
        raise invalid_table(message)


def check_enforceable(dictionary: Dictionary, table: Table) -> None:
    """Each leaf checks only its own rows, so rows that could conflict must belong to the same leaf."""
    for part in table.partition_key.parts if table.partition_key else ():
        for key in table.unique_keys:
            _require_part(table, part, key.columns, "PRIMARY KEY" if key is table.declared_primary_key else "UNIQUE")
        for index in dictionary.indexes_of(table.name):
            if index.exclusion is not None:
                raise NotSupportedError("exclusion constraints are not supported on partitioned tables")
            if index.unique:
                _require_part(table, part, index.column_names, "UNIQUE")


def _require_part(table: Table, part: KeyPart, columns: tuple[str, ...], kind: str) -> None:
    if part.expression is not None:
        raise NotSupportedError(
            f"unsupported {kind} constraint with partition key definition",
            detail=f"{kind} constraints cannot be used when partition keys include expressions.",
        )
    if part.name not in columns:
        raise NotSupportedError(
            "unique constraint on partitioned table must include all partitioning columns",
            detail=f'{kind} constraint on table "{table.name}" lacks column "{part.name}" '
            "which is part of the partition key.",
        )
