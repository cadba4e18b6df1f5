"""Finds the domain of an expression that has been bound. The bound expression has only the base type.

As in PostgreSQL, operators and most functions return a base type. Alternatives keep a domain that all of them have.
"""

from collections.abc import Iterable
from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.scalars import whole_rows
from exdbsql.engine.query.binder.scalars.casts import declared_type
from exdbsql.engine.query.binder.system.catalog_functions import system_type_name
from exdbsql.engine.query.ir.plan import Plan, output_columns, walk
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.sql_types import array_of

_ALTERNATIVES: Final = ("coalesce", "greatest", "least")
_OF_OTHER_ROW: Final = ("first_value", "last_value", "nth_value", "lag", "lead")


def domains_of(binder: ExpressionBinder, node: syntax.Expression) -> list[Domain | None]:
    """The domain of an expression, or those of the columns that a star stands for."""
    match node:
        case syntax.Star(parts=()):
            return [one.domain() for one in binder.scope.visible]
        case syntax.Star():
            return [domain for _, domain in field_domains_of(binder, node)]
        case syntax.Field(name=None):
            return [domain for _, domain in field_domains_of(binder, node.operand)]
    return [domain_of(binder, node)]


def common_domain(binder: ExpressionBinder, nodes: Iterable[syntax.Expression | None]) -> Domain | None:
    """The domain of a choice among values."""
    found = {domain_of(binder, one) for one in nodes}
    return found.pop() if len(found) == 1 else None


@recursive
def domain_of(binder: ExpressionBinder, node: syntax.Expression | None) -> Domain | None:
    """The domain of a single value."""
    context, scope = binder.context, binder.scope
    if node is None or not context.dictionary.types:
        return None
    if node in context.declared:
        return base_and_domain(context.declared[node])[1]
    match node:
        case syntax.ColumnRef(parts=(own,)):
            return next((one.domain() for level in scope.outwards() for one in level.visible if one.name == own), None)
        case syntax.ColumnRef(parts=(*schema, alias, own)):
            source = scope.source(alias, *schema[-1:])
            return source.domain(source.names.index(own)) if source and own in source.names else None
        case syntax.Field(name=str(name)):
            return dict(field_domains_of(binder, node.operand)).get(name)
        case syntax.Cast() if system_type_name(node.type) != "unknown":
            return base_and_domain(declared_type(context, node.type))[1]
        case syntax.Collate():
            return domain_of(binder, node.operand)
        case syntax.Case():
            return common_domain(binder, [node.default, *(one.result for one in node.whens)])
        case syntax.Array():
            return _array(common_domain(binder, node.elements))
        case syntax.Subscript():
            element = _element(domain_of(binder, node.operand))
            return _array(element) if any(one.is_slice for one in node.indexes) else element
        case syntax.Subquery() | syntax.ArrayQuery() if node in context.bound:
            plans = (part for part in walk(context.bound[node]) if isinstance(part, Plan))
            found = next((output_columns(plan)[0].domain for plan in plans), None)
            return found if isinstance(node, syntax.Subquery) else _array(found)
        case syntax.Call(args=[first, *rest]):
            if node.name in _ALTERNATIVES + _OF_OTHER_ROW:
                return common_domain(binder, node.args if node.name in _ALTERNATIVES else [first, *rest[1:]])
            if node.name in ("array_agg", "unnest"):
                return (_array if node.name == "array_agg" else _element)(domain_of(binder, first))
    return None


def _array(element: Domain | None) -> Domain | None:
    if element is None or element.element is not None:
        return element
    return None if element.base.is_array else base_and_domain(array_of(element))[1]


def _element(array: Domain | None) -> Domain | None:
    element = array and array.chain[0].element
    return element if isinstance(element, Domain) else None


def field_domains_of(binder: ExpressionBinder, node: syntax.Expression) -> list[tuple[str, Domain | None]]:
    """The names and the domains of the fields of a row."""
    if (source := whole_rows.source_of(binder, node)) is not None:
        return [(name, source.domain(at)) for at, name in enumerate(source.names)]
    bound = binder.context.bound.get(node)
    kind = binder.context.declared.get(node) or (bound and bound.type)
    kind = kind and base_and_domain(kind)[0]
    if isinstance(kind, Composite):
        return [(one.name, one.domain) for one in kind.members]
    return [(name, base_and_domain(one)[1]) for name, one in (kind and kind.attributes) or ()]
