"""The type of a value that has several sources: CASE, COALESCE, GREATEST, ARRAY, VALUES and set operations.

The rules are those of PostgreSQL's manual, section 10.5. They differ from `common_type` only among the string types.
"""

from collections.abc import Sequence

from exdbsql.engine.query.functions.conversions import first_string_type
from exdbsql.engine.query.ir.expressions import Expr, python_call
from exdbsql.engine.query.library import array_values as arrays
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.labels import is_label, takes_labels
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BPCHAR, CHAR, TEXT, SqlType, array_of
from exdbsql.schema.versioning.overrides import overridable


@overridable
def unify_alternatives(
    context: StatementContext, node: syntax.Node, exprs: Sequence[Expr], what: str, first: int = 0
) -> tuple[list[Expr], SqlType | None]:
    """Like `operators.unify`, but strings take the first type. The expression at `first` counts as the first."""
    kind = next((e.type for e in exprs if e.type is not None), None)
    if takes_labels(kind) and (kind != CHAR or what == "CASE"):
        exprs = [context.resolve(e, TEXT) if is_label(context, e, kind) else e for e in exprs]
    target = first_string_type([exprs[first].type, *(e.type for e in exprs)])
    if target is None:
        return operators.unify(context, node, exprs, what)
    context.mixes_padding |= (target.element or target) == BPCHAR
    return [operators.coerced(context, node, e, target) for e in exprs], target


def array_of_elements(context: StatementContext, node: syntax.Expression, elements: list[Expr]) -> Expr:
    """An array of bound elements."""
    unified, target = unify_alternatives(context, node, elements, "ARRAY")
    if target is None:
        unified, target = [operators.resolved(context, node, e, TEXT) for e in unified], TEXT
    kind = array_of(element_type(target, [one.type for one in elements]))
    build = arrays.array_of_arrays if target.is_array else arrays.array_of
    return python_call(build, kind, False, "array", *unified, strict=False)


def element_type(common: SqlType, types: list[SqlType | None]) -> SqlType:
    """The element type of an array constructor. It keeps the modifiers that all elements share."""
    first = types[0] if len(set(types)) == 1 else None
    return first if first is not None and first.unconstrained == common.unconstrained else common.unconstrained
