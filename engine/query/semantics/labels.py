"""Finds the literals that stay text beside a ``regclass``, one of its relatives, or a ``"char"``.

In ``coalesce(oid::regclass, 'none')``, the literal is a *label*: it is no value of the other type. PostgreSQL rejects
it, or cuts it to one byte. Programs for exdbsql use these types as text, so a label makes the expression a text.
A ``"char"`` takes labels only in CASE and in set operations.
"""

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Cut, Distinct, Limit, LimitWithTies, Plan, Project, SetOperation, Sort, Values
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.lexer.identifiers import split_identifiers
from exdbsql.schema.lexer.stored_names import SYSTEM_SCHEMAS
from exdbsql.schema.model.names.search_path import ALL_NAMES, note_names
from exdbsql.schema.types.pseudo_types import parse_routine_type
from exdbsql.schema.types.sql_types import CHAR, TEXT, SqlType, array_of
from exdbsql.schema.values.object_names import is_oid_text


def takes_labels(kind: SqlType | None) -> bool:
    """Whether a literal beside this type may be a label."""
    return kind is not None and (kind.is_oid_alias or kind == CHAR)


def is_label(context: StatementContext, literal: Expr, kind: SqlType | None) -> bool:
    """Whether an expression is an untyped literal that is no value of `kind`."""
    text = context.constant_text(literal) if literal.type is None and takes_labels(kind) else None
    return text is not None and kind is not None and not _is_value(context, text, kind)


def has_label(context: StatementContext, literal: Expr, element: SqlType) -> bool:
    """Like `is_label`, for any element of an untyped array of names."""
    text = context.constant_text(literal) if element.is_oid_alias else None
    items = () if text is None else array_of(TEXT).parse(text)
    return any(isinstance(item, str) and not _is_value(context, item, element) for item in items)


def selects_label(context: StatementContext, plan: Plan, position: int, kind: SqlType | None) -> bool:
    """Like `is_label`, for an output column of one side of a set operation."""
    if not takes_labels(kind):
        return False
    match plan:
        case Project():
            return is_label(context, plan.exprs[position], kind)
        case Values():
            return any(is_label(context, row[position], kind) for row in plan.rows)
        case SetOperation():
            return any(selects_label(context, side, position, kind) for side in (plan.left, plan.right))
        case Sort() | Limit() | LimitWithTies() | Cut() | Distinct():
            return selects_label(context, plan.child, position, kind)
    return False


def _is_value(context: StatementContext, text: str, kind: SqlType) -> bool:
    if kind == CHAR:
        return len(text) < 2 or text.startswith("\\")
    try:
        return is_oid_text(text) or _names_object(context, text, kind)
    except DatabaseError:
        return False


def _names_object(context: StatementContext, text: str, kind: SqlType) -> bool:
    names = context.catalog_names
    match kind.name:
        case "regtype":
            parse_routine_type(text, names.types)
        case "regclass":
            stored = names.relation(split_identifiers(text))
            return bool(names.is_relation(stored) or stored_system_relation(stored))
        case "regnamespace" | "regrole":
            note_names(ALL_NAMES)
            known = names.dictionary.access.roles if kind.name == "regrole" else (*names.schemas, *SYSTEM_SCHEMAS)
            return ".".join(split_identifiers(text)) in known
    return True
