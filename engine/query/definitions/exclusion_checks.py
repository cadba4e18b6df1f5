"""Checks the method, operator classes and operators of a new EXCLUDE constraint, as PostgreSQL does."""

from collections.abc import Sequence

from exdbsql.engine.mvcc.indexing.index_methods import column_classes, find_class, missing_class
from exdbsql.engine.query.binder.definitions import ROW_REL, new_expression
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import BUILT_IN_METHODS, Exclusion, IndexColumn, IndexDef
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.spans import OPERATORS


def check_exclusion(index: IndexDef, exclusion: Exclusion, types: Sequence[SqlType], dictionary: Dictionary) -> None:
    """Raise 0A000 for the method, 42704 for a missing class, and 42883 or 42809 for an operator."""
    if index.method not in BUILT_IN_METHODS:
        column_classes(index, types)
    if (feature := _missing_feature(index)) is not None:
        raise NotSupportedError(f'access method "{index.method}" does not support {feature}')
    for part, kind, operator in zip(index.columns, types, exclusion.operators, strict=True):
        family, members = _family(index, part, kind, dictionary)
        operand = f"({part.expression or quote_name(part.name)})"
        new_expression(
            f"{operand} {operator} {operand}", dictionary, dictionary.tables[index.table], ROW_REL, "EXCLUDE"
        )
        if operator in members:
            continue
        named = f"operator {operator}({kind.name},{kind.name})"
        if operator in OPERATORS:
            message = f'{named} is not a member of operator family "{family}"'
            detail = "The exclusion operator must be related to the index operator class for the constraint."
        else:
            message = f"{named} is not commutative"
            detail = "Only commutative operators can be used in exclusion constraints."
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE, detail=detail)


def _missing_feature(index: IndexDef) -> str | None:
    method = index.method
    for is_missing, feature in (
        (method == "hash" and index.include, "included columns"),
        (method in ("hash", "spgist") and len(index.columns) > 1, "multicolumn indexes"),
        (method not in ("btree", "hash", "gist", "spgist"), "exclusion constraints"),
        (method != "btree" and any(part.descending for part in index.columns), "ASC/DESC options"),
        (method != "btree" and any(part.nulls_swapped for part in index.columns), "NULLS FIRST/LAST options"),
    ):
        if is_missing:
            return feature
    return None


def _family(index: IndexDef, part: IndexColumn, kind: SqlType, dictionary: Dictionary) -> tuple[str, tuple[str, ...]]:
    """The name of a part's operator class, and the operators that the constraint may use."""
    if index.method in ("btree", "hash"):
        return part.operator_class or f"{kind.name}_ops", ("=",)
    database = None if dictionary.tables[index.table].is_temporary else split_name(index.table)[0]
    installed = [bare_name(name) for name in dictionary.extensions if database in (None, split_name(name)[0])]
    found = find_class(index.method, part.operator_class, kind, installed)
    if found is None:
        raise missing_class(index.method, part.operator_class, kind)
    if not (found.excludes and kind.has_order):
        raise NotSupportedError(f"an EXCLUDE constraint on the type {kind.name} is not supported with {index.method}")
    return found.name, found.excludes
