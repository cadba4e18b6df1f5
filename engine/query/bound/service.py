"""The binder as DDL and its own lower layers see it."""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.query.binder.catalog_source import BoundSource
from exdbsql.engine.query.binder.definitions import ROW_REL, bound_check, stored_expression
from exdbsql.engine.query.binder.functions.calls import is_built_in_function
from exdbsql.engine.query.binder.queries.query import row_binder
from exdbsql.engine.query.binder.queries.view_rules import view_row_type
from exdbsql.engine.query.binder.routines.routine_aggregates import applied
from exdbsql.engine.query.binder.scalars import field_domains
from exdbsql.engine.query.bound.binding import column_names, row_type_of, shown_text
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.bound.explicit import explicit_text
from exdbsql.engine.query.bound.printer import printed_text
from exdbsql.engine.query.bound.retyping import retyped_text
from exdbsql.engine.query.catalog.object_names import ObjectNames
from exdbsql.engine.query.definitions.expression_checks import check_row_filter
from exdbsql.engine.query.definitions.partition_keys import check_partition_key, partition_key_types
from exdbsql.engine.query.definitions.time_zones import reads_zone
from exdbsql.engine.query.functions.established_names import competes_in_postgresql, established_names
from exdbsql.engine.query.functions.operator_functions import OPERATOR_FUNCTIONS
from exdbsql.engine.query.functions.registry import REGISTRY, RoutineKind
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.extensions.manifests import Manifest, manifests
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.binder import Binder
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.built_ins import BuiltIn
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import Placeholders, parse_expression
from exdbsql.schema.types.type_names import stored_type_sql

_COMPATIBLE: Final = {"anyarray": "anycompatiblearray", "anyelement": "anycompatible"}
_TAKE_COMPATIBLE: Final = {
    f"array_{one}" for one in ("append", "prepend", "cat", "remove", "replace", "position", "positions")
}
"""PostgreSQL declares these functions with the values of `_COMPATIBLE`, and the registry with its keys."""


def is_member(folder: Manifest, function: str, types: Sequence[str] | None) -> bool:
    """Whether a folder has a function for these types of a routine's arguments. None stands for any types."""
    wanted = types and tuple(text.removeprefix("pg_catalog.") for text in types)
    found = (one for owner, _, one in REGISTRY.named(function) if owner is folder)
    return any(wanted is None or one.args == tuple(wanted) for one in found)


def built_ins(name: str | None) -> list[BuiltIn]:
    """The functions of all folders that have a name. None stands for any name."""
    if name is not None:
        return [one.of(folder) for folder, _, one in REGISTRY.named(name)]
    found = [one.of(None) for one in REGISTRY.signatures.values() if one.kind is not RoutineKind.OPERATOR]
    for folder in manifests():  # No statement can call the functions that a manifest omits.
        found += [one.of(folder) for one in REGISTRY.of(folder).signatures.values() if one.name in folder.functions]
    return found


def built_in_inputs(name: str) -> list[tuple[str, ...]]:
    """The argument types of the built-in functions that compete with routines of a name."""
    found = REGISTRY.named(name) if competes_in_postgresql(name) or name in OPERATOR_FUNCTIONS else ()
    inputs = [one.args for folder, _, one in found if not (folder and folder.version)]
    return inputs + [tuple(_COMPATIBLE.get(kind, kind) for kind in one) for one in inputs if name in _TAKE_COMPATIBLE]


def is_hidden(function: Routine, types: Sequence[str]) -> bool:
    """Whether a stored call with these types and without a qualifier means a built-in function instead."""
    name, signatures = bare_name(function.name), {function.signature, ", ".join(types)}
    competes = name in established_names() and name not in OPERATOR_FUNCTIONS
    return competes and any(", ".join(one) in signatures for one in built_in_inputs(name))


def result_type(expression: str, dictionary: Dictionary) -> str:
    """The type of the call of an aggregate's function with constants, as a routine names it."""
    node, context = parse_expression(expression), StatementContext(expression, dictionary, Placeholders(), ())
    assert isinstance(node, syntax.Call)
    binder = row_binder(context, "an aggregate")
    value, _ = applied(binder, node.schema, node.name, list(map(binder.bind, node.args)))
    return stored_type_sql(value.known_type.unconstrained)


def same_expression(first: str, second: str, table: Table, dictionary: Dictionary) -> bool:
    """Whether two expressions over a row of a table differ at most in their spelling."""
    bound = (stored_expression(text, dictionary, table, ROW_REL, "a definition")[2] for text in (first, second))
    return first == second or next(bound) == next(bound)


BINDER: Final[Binder[Dictionary]] = Binder(
    bind=BoundDefinition,
    printed=printed_text,
    explicit=explicit_text,
    retyped=retyped_text,
    row_type=row_type_of,
    view_row_type=view_row_type,
    bound_check=bound_check,
    reads_zone=reads_zone,
    catalog_source=BoundSource,
    object_names=lambda names: ObjectNames(BoundSource(names)),
    column_names=column_names,
    shown=shown_text,
    same_expression=same_expression,
    result_type=result_type,
    is_built_in_function=is_built_in_function,
    built_ins=built_ins,
    built_in_inputs=built_in_inputs,
    with_checked_fields=field_domains.checked,
    is_hidden=is_hidden,
    is_member=is_member,
    partition_key_types=partition_key_types,
    check_partition_key=check_partition_key,
    check_row_filter=check_row_filter,
)
