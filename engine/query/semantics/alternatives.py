"""The type of a value that has several sources: CASE, COALESCE, GREATEST, ARRAY, VALUES and set operations.

The rules are those of PostgreSQL's manual, section 10.5. They differ from `common_type` only among the string types.
"""

from collections.abc import Sequence

from exdbsql.engine.query.functions.conversions import first_string_type
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.base.overrides import overridable
from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.model.search_path import split_identifiers
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.pseudo_types import parse_routine_type
from exdbsql.schema.types.sql_types import BPCHAR, REGCLASS, REGTYPE, TEXT, SqlType
from exdbsql.schema.values.object_names import is_oid_text


@overridable
def unify_alternatives(
    context: StatementContext, node: syntax.Node, exprs: Sequence[Expr], what: str, first: int = 0
) -> tuple[list[Expr], SqlType | None]:
    """Like `operators.unify`, but strings take the first type. The expression at `first` counts as the first."""
    target = first_string_type([exprs[first].type, *(e.type for e in exprs)])
    if target is None:
        return operators.unify(context, node, _with_labels_as_text(context, exprs), what)
    context.mixes_padding |= (target.element or target) == BPCHAR
    return [operators.coerced(context, node, e, target) for e in exprs], target


def _with_labels_as_text(context: StatementContext, exprs: Sequence[Expr]) -> Sequence[Expr]:
    """In ``coalesce(oid::regclass, 'none')``, a literal that names no object makes the result a text."""
    kind = next((e.type for e in exprs if e.type is not None), None)
    if kind is None or kind not in (REGCLASS, REGTYPE):
        return exprs
    return [context.resolve(e, TEXT) if e.type is None and _is_label(context, e, kind) else e for e in exprs]


def _is_label(context: StatementContext, literal: Expr, kind: SqlType) -> bool:
    text, names = context.constant_text(literal), context.catalog_names
    if text is None or is_oid_text(text):
        return False
    try:
        if kind == REGTYPE:
            parse_routine_type(text, names.types)
            return False
        stored = names.relation(split_identifiers(text))
    except DatabaseError:
        return True
    return not (names.is_relation(stored) or stored_system_relation(stored))
