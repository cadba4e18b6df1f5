"""Finds the syntax, functions, types and catalogs in a stored text that a level lacks."""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from contextvars import ContextVar
from functools import cache, partial
from typing import Any, Final, NamedTuple

from exdbsql.engine.compat.allow_list import signature
from exdbsql.engine.compat.inventories.inventory import OF_LEVEL_2, Inventory
from exdbsql.engine.compat.level import AnyFunction, Level
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.expressions import Methods, binding_methods
from exdbsql.engine.query.binder.functions.calls import is_built_in_function
from exdbsql.engine.query.binder.scalars.texts import MATCH_OPERATORS
from exdbsql.engine.query.binder.system.system_relations import system_relation
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.signatures import Function, Resolved
from exdbsql.engine.query.ir.expressions import Column, Expr, Not, Quantified
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.engine.routines.plpgsql import parse_routine
from exdbsql.schema.bound.binder import checked_definition
from exdbsql.schema.catalogs.declarations import find_system_relation, stored_system_relation
from exdbsql.schema.errors import Error
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.names.named_routines import own_path
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.text.stored_calls import trees
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import find_all, walk
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import BYTEA, JSONB, SqlType, array_of
from exdbsql.schema.types.type_names import LATEST_TYPE_NAMES
from exdbsql.schema.versioning.overrides import overriding

_NEWER_METHOD: Final = re.compile(
    r"\.\s*(bigint|boolean|date|decimal|integer|number|string|time(stamp)?(_tz)?)\s*\(", re.IGNORECASE
)
"""The methods of JSON paths that level 2 lacks."""
_OBSERVERS: Final = Level(2)
"""These replacements change no result. They add to the current `_search`."""


class _Search(NamedTuple):
    known: Inventory
    found: list[str]
    types: dict[nodes.Node, SqlType | None]


_search: Final[ContextVar[_Search]] = ContextVar("newer_forms")


def forms_in_text(known: Inventory, stored: StoredText, dictionary: Dictionary) -> list[str]:
    """The newer forms in an expression, a query or a body in standard form."""
    found: list[str] = []
    token = _search.set(_Search(known, found, {}))
    try:
        with suppress(Error):  # DDL has checked the new texts. An older one may no longer bind.
            found += _syntax(known, stored.text)
            with overriding(_OBSERVING):
                routines = checked_definition(stored, dictionary).routines
            for offset, tree in trees(stored.text):
                calls = (call for call in find_all(tree, nodes.Call) if offset + call.start not in routines)
                found += [
                    f"function {call.name}"
                    for call in calls
                    if is_newer_function(known, call.name) and call.name not in LATEST_TYPE_NAMES
                ]
            found += _unless_own(dictionary, stored.text, _mentioned_type)
    finally:
        _search.reset(token)
    return found


def forms_in_body(known: Inventory, routine: Routine, dictionary: Dictionary) -> Iterator[str]:
    """The newer forms in a string body. It is bound only when it runs, so a name counts unless the user has it too."""
    statements = [routine.body] if routine.language == "sql" else []
    if routine.language == "plpgsql":
        with suppress(Error):
            program = parse_routine(routine, Names(dictionary, own_path(routine)), statements.append)
            yield from (form for one in program.used for form in known.unknown_types(one.type, "cast types"))
    for text in statements:
        with suppress(Error):  # Utility statements have no tree.
            yield from _syntax(known, text)
            yield from _unless_own(dictionary, text, partial(_newer_name, known))


def _unless_own(
    dictionary: Dictionary, text: str, find: Callable[[nodes.Node], tuple[str, str] | None]
) -> Iterator[str]:
    """Describe what `find` gives for the nodes of a text, unless an object of the user has that name."""
    parts = dictionary.routines, dictionary.tables, dictionary.views, dictionary.types
    for noun, name in filter(None, (find(node) for _, tree in trees(text) for node in walk(tree))):
        if not any(name == bare_name(key) for part in parts for key in part):
            yield f"{noun} {name}"


def _mentioned_type(node: nodes.Node) -> tuple[str, str] | None:
    """A type of level 5 that is named without being the result of an expression."""
    words: Sequence[str] = ()
    match node:
        case nodes.TypeName(parts=parts):
            words = parts[-1:]
        case nodes.Cast(operand=nodes.String(value=value), type=nodes.TypeName(parts=(*_, "regtype" | "regprocedure"))):
            words = re.findall(r"\w+", value.lower())
    return next((("type", one) for one in words if one in LATEST_TYPE_NAMES), None)


def _newer_name(known: Inventory, node: nodes.Node) -> tuple[str, str] | None:
    match node:
        case nodes.Call(name=name) if is_newer_function(known, name) or name in LATEST_TYPE_NAMES:
            return "function", name
        case nodes.Quantified(op="?" | "@?" as op, right=nodes.String()):
            return "ANY or ALL of an untyped array with", op
        case nodes.TableRef(parts=parts):
            *_, schema, name = "pg_catalog", *parts
            if find_system_relation(schema, name) and not known.listed(f"relation {schema}.{name}"):
                return "relation", name
        case nodes.TypeName(parts=(*_, name)) if name in TYPES.by_name:
            return ("type", name) if name not in known.listed("cast types") else None
    return _mentioned_type(node)


def is_newer_function(known: Inventory, name: str) -> bool:
    """Whether this version has a function of a name that the level knows neither as a function nor as a cast."""
    folders = listing("functions", name)
    exists = is_built_in_function(name) or any(f.name in known.listed("extensions") for f in folders)
    return exists and name not in known.listed("functions") and name not in known.listed("cast types")


def is_newer_relation(known: Inventory, name: str) -> bool:
    """Whether a stored name is that of a system relation which the level lacks as a type and as an object of GRANT."""
    relation = stored_system_relation(name)
    return relation is not None and (
        known is OF_LEVEL_2 or not known.listed(f"relation {relation.schema}.{relation.name}")
    )


def _syntax(known: Inventory, text: str) -> Iterator[str]:
    for node in (node for _, tree in trees(text) for node in walk(tree)):
        yield from known.unknown_fields(node)
        if known is not OF_LEVEL_2:
            continue
        match node:  # Level 2 parses these, and then refuses them.
            case nodes.MergeWhen(match="not matched by source"):
                yield "WHEN NOT MATCHED BY SOURCE"
            case nodes.Merge() if node.returning:
                yield "MERGE with RETURNING"
            case nodes.String(value=path) if "$" in path and (method := _NEWER_METHOD.search(path)):
                yield f"the JSON path method {method[1]}"


@_OBSERVERS.replaces(binding_methods)
@cache
def _binding_methods(current: Callable[[], Methods]) -> Methods:
    return {kind: partial(_observed, bind) for kind, bind in current().items()}


def _observed(bind: Callable[..., Expr], binder: ExpressionBinder, node: nodes.Expression) -> Expr:
    bound, (known, found, types) = bind(binder, node), _search.get()
    kind = types[node] = bound.type
    match node, bound:
        case nodes.Cast(type=nodes.TypeName(parts=parts)), _ if kind is not None:
            if (parts[:-1] == ("information_schema",) and known is OF_LEVEL_2) or is_newer_relation(known, kind.name):
                found.append(f"type {parts[-1]}")
            found += known.unknown_types(kind, "cast types")
        case nodes.Call(name=name), _ if name in LATEST_TYPE_NAMES and kind is not None:  # It may also be a field.
            found += known.unknown_types(kind, "cast types")
        case nodes.ColumnRef(), Column(rel=rel, index=index):
            found += filter(None, [binder.context.made.get(f"newer column {rel} {index}")])
        case nodes.Quantified() as test, _ if _is_newer_quantifier(test, types.get(test.left), types.get(test.right)):
            found.append(f"this operator {test.op} with ANY or ALL")
        case nodes.InQuery(), Quantified(is_repeated=False) | Not(arg=Quantified(is_repeated=False)):
            found.append("IN with a subquery of this type")
    return bound


def _is_newer_quantifier(node: nodes.Quantified, left: SqlType | None, right: SqlType | None) -> bool:
    """Up to level 4, ANY and ALL do not find these operators."""
    if node.op in MATCH_OPERATORS:
        return left == BYTEA or right == array_of(BYTEA)
    if isinstance(node.right, nodes.Query):
        return node.op in operators.COMPARISONS and left is not None and left.is_unsortable
    return node.op in ("?", "@?", "@@") and left == JSONB and right is None


@_OBSERVERS.replaces(system_relation)
def _system_relation(current: AnyFunction, scope: Scope, node: nodes.TableRef, alias: str, rel: int) -> Any:
    if (relation := stored_system_relation(scope.context.relation_name(node))) is not None:
        known, found, _ = _search.get()
        if not (columns := known.listed(f"relation {relation.schema}.{relation.name}")):
            found.append(f"relation {relation.name}")
        for index, column in enumerate(relation.attributes):
            if column.name not in columns:
                scope.context.made[f"newer column {rel} {index}"] = f"column {relation.name}.{column.name}"
    return current(scope, node, alias, rel)


@_OBSERVERS.replaces(operators.call_of)
def _call_of(current: AnyFunction, context: StatementContext, node: nodes.Node, found: Resolved, args: Any) -> Any:
    known, forms, _ = _search.get()
    if known.lacks_overload(found.function) and (known is OF_LEVEL_2 or _is_registered(found.function)):
        forms.append(f"function {signature(found.function)}")
    return current(context, node, found, args)


def _is_registered(function: Function) -> bool:
    """The binder makes other overloads by rule. No inventory lists those, and level 4 has all of them."""
    folders = *listing("functions", function.name), *listing("operators", function.name)
    tables = (table for one in (REGISTRY, *map(REGISTRY.of, folders)) for table in (one.functions, one.operators))
    return any(function in table.get(function.name, ()) for table in tables)


_OBSERVING: Final = _OBSERVERS.overrides()
