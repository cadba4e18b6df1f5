"""The operators of ORDER BY ... USING. ``*<`` sorts rows by their images, and ``~<~`` ignores a collation."""

from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library.record_images import record_image
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema import sqlstate
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BYTEA, TEXT, SqlType

_TYPES: Final = {"~<~": ("text", "citext"), "#<#": ("hstore",), "*<": ("record",)}
"""The "less" operators of btree's classes other than <, and the types that they take."""


def check_ordering_operator(context: StatementContext, key: syntax.SortKey, kind: SqlType | None) -> None:
    """Raise an error unless the key's operator, if it has one, orders values of this type."""
    kind, symbol = kind or TEXT, key.using or (">" if key.descending else "<")
    if key.schema and key.schema != "pg_catalog" and not context.names.path.is_stored:
        if not context.names.has_schema(key.schema):
            raise context.error(key, f'schema "{key.schema}" does not exist', sqlstate.INVALID_SCHEMA_NAME)
        if all(context.names.extensions.get(one.name) != key.schema for one in listing("types", kind.name)):
            message = f"operator does not exist: {kind} {key.schema}.{symbol} {kind}"
            raise context.error(key, message, sqlstate.UNDEFINED_FUNCTION)
    if key.using is None:
        return
    types = _TYPES.get(symbol.replace(">", "<"))
    if types is None:
        raise context.error(key, f"operator {symbol} is not a valid ordering operator", sqlstate.WRONG_OBJECT_TYPE)
    if ("text" if kind.is_text else "record" if kind.is_record else kind.name) not in types:
        raise context.error(key, f"operator does not exist: {kind} {symbol} {kind}", sqlstate.UNDEFINED_FUNCTION)


def sorts_by_image(key: syntax.SortKey) -> bool:
    """Whether the rows must be sorted by `image_of` the key's value."""
    return key.using in ("*<", "*>")


def image_of(record: Expr) -> Expr:
    """The call of `record_image`."""
    return Call(BYTEA, record.nullable, "record_image", "image({0})", (record,), names=(("image", record_image),))
