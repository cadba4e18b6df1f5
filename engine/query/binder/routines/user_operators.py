"""Chooses between user-defined and built-in operators (PostgreSQL's manual, section 10.2), and binds the former."""

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from typing import Any

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines import routine_aggregates, routine_calls
from exdbsql.engine.query.binder.routines.routine_lookup import domain_of, named_type
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.functions.registry import REGISTRY, RoutineKind, folder_of
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics import operators, overloads
from exdbsql.engine.query.semantics.overloads import Candidate, Match
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.extensions.manifests import Manifest, listing
from exdbsql.schema.lexer.stored_names import bare_name, overload_id
from exdbsql.schema.model.names.routine_lookup import support_functions
from exdbsql.schema.model.names.search_path import Names, note_names
from exdbsql.schema.model.objects.access import Requirement, schema_key
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.operators import implied_operations
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.pseudo_types import is_polymorphic
from exdbsql.schema.types.sql_types import SqlType


def _names(binder: ExpressionBinder, node: syntax.Operation) -> Names:
    return binder.context.names if len(node.name) == 1 else binder.context.call_names


def may_apply(binder: ExpressionBinder, node: syntax.Operation) -> bool:
    """Whether a user-defined operator has the name in a node."""
    if not binder.context.dictionary.routines:
        return False
    names = _names(binder, node)
    return (names.path.finds_operators or len(node.name) == 1) and bool(names.operators(node.name or (node.op,)))


def find(binder: ExpressionBinder, node: syntax.Operation, *args: Expr) -> Candidate | None:
    """The user-defined operator for some operands. The result is None if the rules of built-in operators apply."""
    if not may_apply(binder, node):
        return None
    found = best_operators(
        _names(binder, node),
        node.name or (node.op,),
        _types(binder, *args),
        node.overload,
        is_qualified=bool(node.name),
    )
    if all(one.routine is None for one in found):
        return None
    if len(found) > 1:
        types = ["unknown" if arg.type is None else str(arg.type.unconstrained) for arg in args]
        message = f"operator is not unique: {' '.join([*types[:-1], node.op, types[-1]])}"
        raise binder.context.error(
            node, message, sqlstate.AMBIGUOUS_FUNCTION, "You might need to add explicit type casts."
        )
    return found[0]


def _types(binder: ExpressionBinder, *args: Expr) -> overloads.Types:
    return [domain_of(binder, arg) or arg.type for arg in args]


def best_operators(
    names: Names,
    parts: Sequence[str],
    given: overloads.Types,
    overload: str | None = None,
    *,
    is_qualified: bool = False,
) -> list[Candidate]:
    """The best user-defined and built-in candidates for the types of some operands."""
    listed = names.operators(parts)
    candidates = [
        _candidate(names, one, rank) for rank, one in listed if overload in (None, overload_id(one.signature))
    ]
    if not is_qualified or len(parts) > 1:
        candidates += _built_in_candidates(names, parts, [kind and base_and_domain(kind)[0] for kind in given])
    candidates = [one for one in candidates if len(one.types) == len(given)]
    known = next(filter(None, given), None)
    for assumed in (known, base_and_domain(known)[0]) if known and None in given else ():
        if exact := [one for one in candidates if all(kind.name == assumed.name for kind in one.types)]:
            return [min(exact, key=lambda one: one.rank)]
    return overloads.best(names.dictionary, candidates, given)


def _candidate(names: Names, routine: Routine, rank: int) -> Candidate:
    types = tuple(routine_type(names.dictionary, one.type) for one in routine.inputs)
    return Candidate(routine, rank, types, tuple(range(len(types))))


def _built_in_candidates(names: Names, parts: Sequence[str], types: overloads.Types) -> Iterator[Candidate]:
    *_, qualifier, symbol = None, *parts
    listed = (one for one in listing("operators", symbol) if not one.needs_typed_operand)
    for folder in dict.fromkeys([None, *listed, *map(folder_of, types)]):
        schema = names.extensions.get(folder.name) if folder and folder.version else "pg_catalog"
        if schema is not None and qualifier in (None, schema):
            rank = names.searched.index(schema) + 0.5 if schema in names.searched else -1
            yield from (Candidate(None, rank, operands) for operands in _operand_types(folder, symbol))


@cache
def _operand_types(folder: Manifest | None, symbol: str) -> list[tuple[SqlType, ...]]:
    signatures = (REGISTRY if folder is None else REGISTRY.of(folder)).signatures.values()
    return [tuple(map(named_type, s.args)) for s in signatures if s.name == symbol and s.kind is RoutineKind.OPERATOR]


def applied(binder: ExpressionBinder, node: syntax.Operation, *args: Expr) -> Expr | None:
    """The call of the function of the operator that `find` chooses."""
    context, found = binder.context, find(binder, node, *args)
    if found is None:
        if len(node.name) == 1:
            raise operators.no_operator(context, node, node.op, args)
        return None
    operator = found.routine
    assert operator is not None and operator.operation is not None
    context.called[node] = operator
    if context.name_log is not None:
        context.name_log.calls[node.start] = operator, [one.type for one in operator.inputs]
    if node.name and not context.names.path.is_stored:
        context.requirements.append(Requirement(schema_key(operator.name), "USAGE", ""))
    name = operator.operation.function
    note_names(name)
    if (function := support_functions(context.dictionary, operator).get("function")) is not None:
        match = Match(function, _candidate(context.names, function, 0), list(args))
        return routine_calls.function(binder, syntax.Call(node.start, bare_name(name), []), match)
    pairs = zip(args, found.types, strict=True)
    values = [
        arg if is_polymorphic(t) else operators.coerced(context, node, arg, base_and_domain(t)[0]) for arg, t in pairs
    ]
    if any(value.type is None for value in values):
        message = "could not determine polymorphic type because input has type unknown"
        raise context.error(node, message, sqlstate.DATATYPE_MISMATCH)
    return routine_aggregates.applied(binder, operator.qualifier("function"), name, values)[0]


def built_in_only(bind: Callable[[Any, Any], Expr]) -> Callable[[ExpressionBinder, Any], Expr]:
    """`bind` for a construct such as IN. It refuses operands for which PostgreSQL would use a user-defined operator."""

    def checked(binder: ExpressionBinder, node: syntax.Expression) -> Expr:
        if binder.context.dictionary.routines:
            for symbol, left, right in implied_operations(node):
                if _names_with(binder, symbol) and not isinstance(left, syntax.Row):
                    require_built_in(binder, symbol, binder.bind(left), binder.bind(right))
        return bind(binder, node)

    return checked


def _names_with(binder: ExpressionBinder, symbol: str) -> Names | None:
    """The names in which an implied operator is looked up, if they have a user-defined one."""
    names = binder.context.call_names
    is_searched = names.path.finds_operators and names.path.checks_implied_operators
    return names if is_searched and names.has_operators and names.operators((symbol,)) else None


def require_built_in(binder: ExpressionBinder, symbol: str, left: Expr, right: Expr) -> None:
    """Refuse an implied operation for which PostgreSQL would use a user-defined operator."""
    if binder.context.dictionary.routines and (names := _names_with(binder, symbol)):
        for one in best_operators(names, (symbol,), _types(binder, left, right)):
            if one.routine is not None:
                message = f"the user-defined operator {one.routine} is not supported where the syntax implies it"
                raise NotSupportedError(message, hint=f"Write {symbol} or {symbol} ANY (...) between single values.")
