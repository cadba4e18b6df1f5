"""Finds the syntax, functions, types and catalogs in a stored text that level 2 lacks."""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from contextvars import ContextVar
from functools import cache, partial
from typing import Any, Final

from exdbsql.engine.compat.allow_list import signature
from exdbsql.engine.compat.level import AnyFunction, Level
from exdbsql.engine.compat.level_2.inventory import lacks_overload, listed, unknown_fields, unknown_types
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.expressions import Methods, binding_methods
from exdbsql.engine.query.binder.functions.calls import is_built_in_function
from exdbsql.engine.query.binder.system.system_relations import system_relation
from exdbsql.engine.query.functions.established_names import established_names
from exdbsql.engine.query.functions.signatures import Resolved
from exdbsql.engine.query.ir.expressions import Column, Expr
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
from exdbsql.schema.versioning.overrides import overriding

_NEWER_METHOD: Final = re.compile(
    r"\.\s*(bigint|boolean|date|decimal|integer|number|string|time(stamp)?(_tz)?)\s*\(", re.IGNORECASE
)
"""The methods of JSON paths that level 2 lacks."""
_OBSERVERS: Final = Level(2)
"""These replacements change no result. They append to `_found`."""
_found: Final[ContextVar[list[str]]] = ContextVar("newer_forms")


def forms_in_text(stored: StoredText, dictionary: Dictionary) -> list[str]:
    """The newer forms in an expression, a query or a body in standard form."""
    found: list[str] = []
    token = _found.set(found)
    try:
        with suppress(Error):  # DDL has checked the new texts. An older one may no longer bind.
            found += _syntax(stored.text)
            with overriding(_OBSERVING):
                routines = checked_definition(stored, dictionary).routines
            for offset, tree in trees(stored.text):
                calls = (call for call in find_all(tree, nodes.Call) if offset + call.start not in routines)
                found += [f"function {call.name}" for call in calls if is_newer_function(call.name)]
    finally:
        _found.reset(token)
    return found


def forms_in_body(routine: Routine, dictionary: Dictionary) -> Iterator[str]:
    """The newer forms in a string body. It is bound only when it runs, so a name counts unless the user has it too."""
    statements = [routine.body] if routine.language == "sql" else []
    if routine.language == "plpgsql":
        with suppress(Error):
            program = parse_routine(routine, Names(dictionary, own_path(routine)), statements.append)
            yield from (form for one in program.used for form in unknown_types(one.type, "cast types"))
    parts = dictionary.routines, dictionary.tables, dictionary.views, dictionary.types
    for text in statements:
        with suppress(Error):  # Utility statements have no tree.
            yield from _syntax(text)
            for noun, name in filter(None, (_newer_name(node) for _, tree in trees(text) for node in walk(tree))):
                if not any(name == bare_name(key) for part in parts for key in part):
                    yield f"{noun} {name}"


def _newer_name(node: nodes.Node) -> tuple[str, str] | None:
    match node:
        case nodes.Call(name=name) if is_newer_function(name):
            return "function", name
        case nodes.TableRef(parts=parts):
            *_, schema, name = "pg_catalog", *parts
            if find_system_relation(schema, name) and not listed(f"relation {schema}.{name}"):
                return "relation", name
        case nodes.TypeName(parts=(*_, name)) if name in TYPES.by_name:
            return ("type", name) if name not in listed("cast types") else None
    return None


def is_newer_function(name: str) -> bool:
    """Whether this version has a function of a name that level 2 knows neither as a function nor as a cast."""
    folders = listing("functions", name)
    exists = is_built_in_function(name) or any(f.name in listed("extensions") for f in folders)
    return exists and name not in established_names() and name not in listed("cast types")


def _syntax(text: str) -> Iterator[str]:
    for node in (node for _, tree in trees(text) for node in walk(tree)):
        yield from unknown_fields(node)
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
    methods = current()
    observers: dict[type[nodes.Expression], AnyFunction] = {nodes.Cast: _cast, nodes.ColumnRef: _column}
    return methods | {kind: partial(observer, methods[kind]) for kind, observer in observers.items()}


def _cast(bind: Callable[..., Expr], binder: ExpressionBinder, node: nodes.Cast) -> Expr:
    bound = bind(binder, node)
    if node.type.parts[:-1] == ("information_schema",) or stored_system_relation(bound.known_type.name):
        _found.get().append(f"type {node.type.parts[-1]}")
    _found.get().extend(unknown_types(bound.known_type, "cast types"))
    return bound


def _column(bind: Callable[..., Expr], binder: ExpressionBinder, node: nodes.ColumnRef) -> Expr:
    bound = bind(binder, node)
    if isinstance(bound, Column) and (form := binder.context.made.get(f"newer column {bound.rel} {bound.index}")):
        _found.get().append(form)
    return bound


@_OBSERVERS.replaces(system_relation)
def _system_relation(current: AnyFunction, scope: Scope, node: nodes.TableRef, alias: str, rel: int) -> Any:
    if (relation := stored_system_relation(scope.context.relation_name(node))) is not None:
        if not (known := listed(f"relation {relation.schema}.{relation.name}")):
            _found.get().append(f"relation {relation.name}")
        for index, column in enumerate(relation.attributes):
            if column.name not in known:
                scope.context.made[f"newer column {rel} {index}"] = f"column {relation.name}.{column.name}"
    return current(scope, node, alias, rel)


@_OBSERVERS.replaces(operators.call_of)
def _call_of(current: AnyFunction, context: StatementContext, node: nodes.Node, found: Resolved, args: Any) -> Any:
    if lacks_overload(found.function):
        _found.get().append(f"function {signature(found.function)}")
    return current(context, node, found, args)


_OBSERVING: Final = _OBSERVERS.overrides()
