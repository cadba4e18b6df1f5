"""Binds casts, typed literals and type names."""

from dataclasses import replace
from typing import Final

from exdbsql.engine.query.binder import domain_casts, row_types
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.scalars import field_domains, records
from exdbsql.engine.query.binder.system import catalog_functions
from exdbsql.engine.query.binder.system.object_identifiers import with_definition_names
from exdbsql.engine.query.functions.catalog_functions import TYPE_ALIASES
from exdbsql.engine.query.functions.relative_dates import is_relative_constant
from exdbsql.engine.query.ir.expressions import Const, Expr
from exdbsql.engine.query.semantics import operators, other_dialects
from exdbsql.engine.query.semantics.alternatives import array_of_elements
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.pseudo_types import VOID
from exdbsql.schema.types.sql_types import BPCHAR, INTERVAL, RECORD, SqlType, array_of
from exdbsql.schema.types.type_names import is_built_in, parse_declared_type
from exdbsql.schema.values.array import Array
from exdbsql.schema.versioning.overrides import active_overrides, overridable

_BUILT_IN: Final[dict[str, SqlType]] = {}
"""A cache of the built-in types, by spelling."""
_UNRESERVED: Final = {"record": RECORD, "void": VOID}
_YIELDING: Final = ("regcollation", "regoper", "regoperator")
"""Stored casts may mean a user-defined type by these names."""


def cast(binder: ExpressionBinder, node: syntax.Cast) -> Expr:
    """``operand::type``, or ``type 'text'``."""
    context, operand = binder.context, node.operand
    alias = catalog_functions.alias_cast(binder, node)
    if alias is not None:
        return alias
    target, domain = base_and_domain(declared_type(context, node.type))
    value: Expr
    if (target.element or target).is_record:
        value = records.cast(binder, node, target) if target.is_composite else _to_records(binder, node, target)
        value = field_domains.checked(context.dictionary, value) if domain is None else value
    elif isinstance(operand, syntax.Array) and not operand.elements and target.is_array:
        value = Const(target, False, Array())
    elif isinstance(operand, syntax.Array) and target.is_array:
        value = operators.cast(context, node, array_for(binder, operand, target), target)
    elif node.is_literal and target.fields is not None and isinstance(operand, syntax.String):
        value = _interval_literal(context, operand, target)
    else:
        value = operators.cast(context, node, binder.bind(operand), target)
    if context.names.path.is_stored and (target.names_objects or context.is_isolated):
        value = with_definition_names(context, value)
    if domain is None:
        return value
    value = domain_casts.checked(context.dictionary, domain, value)
    return domain_casts.with_clause_of(context, operand, domain, value)


def _to_records(binder: ExpressionBinder, node: syntax.Cast, target: SqlType) -> Expr:
    """A cast to ``record`` keeps the fields. One to an array of a composite type converts the elements of ARRAY[...]."""
    operand, element = node.operand, target.element
    if isinstance(operand, syntax.Array) and element is not None and (element.is_composite or not operand.elements):
        items = [
            _to_records(binder, replace(node, operand=item), target)
            if isinstance(item, syntax.Array)
            else records.cast(binder, replace(node, operand=item), element)
            for item in operand.elements
        ]
        return array_of_elements(binder.context, node, items) if items else Const(target, False, Array())
    value = binder.bind(operand)
    is_kept = value.type is not None and value.type.is_array == target.is_array and not (element or target).is_composite
    if is_kept and (value.known_type.element or value.known_type).is_record:
        return value
    return operators.cast(binder.context, node, value, target)


@overridable
def array_for(binder: ExpressionBinder, node: syntax.Array, target: SqlType) -> Expr:
    """``ARRAY[...]`` under a cast. Each element is cast by itself, so the elements need no common type."""
    assert target.element is not None
    if not node.elements:
        return Const(target, False, Array())
    elements = [array_for(binder, e, target) if isinstance(e, syntax.Array) else binder.bind(e) for e in node.elements]
    is_uniform = len({e.type for e in elements}) == 1 and not any(map(is_relative_constant, elements))
    if not is_uniform or any(isinstance(e, syntax.Parameter) for e in node.elements):
        nested = any(e.type is not None and e.type.is_array for e in elements)
        elements = [operators.cast(binder.context, node, e, target if nested else target.element) for e in elements]
    made = array_of_elements(binder.context, node, elements)
    if (log := binder.context.name_log) is not None and not target.names_objects:
        for element in elements:
            log.note_type(element, target.element)
    return made


def _interval_literal(context: StatementContext, node: syntax.String, target: SqlType) -> Expr:
    try:
        return Const(INTERVAL, False, target.parse(context.literal_value(node)))
    except DatabaseError as error:
        context.located(error, node)


def declared_type(context: StatementContext, node: syntax.TypeName) -> SqlType:
    """Resolve a type name, which may name a domain."""
    for modifier in node.modifiers:
        constant = modifier.operand if isinstance(modifier, syntax.Prefix) else modifier
        if isinstance(constant, (syntax.Number, syntax.String)):
            context.literal_value(constant)
    text = node.text
    known = _BUILT_IN.get(text) if active_overrides() is None else None
    if known is not None:
        return known
    name = catalog_functions.system_type_name(node)
    if name in ("bpchar", "bpchar[]"):
        return array_of(BPCHAR) if node.is_array else BPCHAR
    is_hidden = node.parts[0] in _YIELDING and context.names.type(node.parts) in context.dictionary.types
    if name.upper() in TYPE_ALIASES and not is_hidden:
        return TYPE_ALIASES[name.upper()]
    first = node.parts[0]
    if (
        first in other_dialects.TYPES
        and context.names.type((first,)) not in context.dictionary.types
        and "precision" not in text.lower()
    ):
        text = other_dialects.TYPES[first] + text.lower().partition(first)[2].lstrip('"')
    try:
        found = parse_declared_type(text, context.names.types)
    except DatabaseError as error:
        if error.sqlstate == sqlstate.UNDEFINED_OBJECT and name.removesuffix("[]") in _UNRESERVED:
            made = _UNRESERVED[name.removesuffix("[]")]
            return array_of(made) if node.is_array else made
        error.position = error.statement = None
        context.located(error, node)
    if len(_BUILT_IN) < 256 and len(node.parts) == 1 and is_built_in(first):
        _BUILT_IN[text] = found
    return row_types.completed(context.dictionary, found)


def base_type(context: StatementContext, node: syntax.TypeName) -> SqlType:
    """Resolve a type name. A domain resolves to its base type."""
    return base_and_domain(declared_type(context, node))[0]
