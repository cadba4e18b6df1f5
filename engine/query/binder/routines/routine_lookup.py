"""Finds the routine of the dictionary that a call means, among its overloads and the built-in functions."""

from collections.abc import Iterator, Sequence
from functools import cache

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines.named_arguments import by_name, positions_of
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.functions.established_names import competes_in_postgresql, established_names
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.ir.expressions import Call, Column, Const, Expr, Fold
from exdbsql.engine.query.semantics import overloads
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.overloads import ANY, Candidate, Match
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError
from exdbsql.schema.extensions.manifests import Manifest
from exdbsql.schema.lexer.stored_names import bare_name, overload_id
from exdbsql.schema.model.names.search_path import ALL_NAMES, Names, note_names
from exdbsql.schema.model.objects.access import schema_key
from exdbsql.schema.model.objects.routines import Argument, Routine
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import SqlType, array_of
from exdbsql.schema.types.type_names import LATEST_TYPE_NAMES, names_folder_type
from exdbsql.schema.versioning.overrides import has_current_rules


def visible_routines(names: Names, schema: str | None, name: str) -> list[tuple[int, Routine]]:
    """The routines of a name, each with the position of its schema in the search path."""
    stored = names.candidates((name,) if schema is None else (schema, name))
    known = names.dictionary.routines
    return [(rank, one) for rank, key in enumerate(stored) for one in known.get(key, ()) if one.operation is None]


def parameters_of(routine: Routine, *, with_outputs: bool) -> Sequence[Argument]:
    """The parameters for which a call has arguments."""
    return routine.arguments if with_outputs and routine.kind == "procedure" else routine.inputs


def values_of(node: syntax.Call) -> list[syntax.Expression]:
    """The arguments without their names."""
    return [arg.value if isinstance(arg, syntax.NamedArgument) else arg for arg in node.args]


def find(binder: ExpressionBinder, node: syntax.Call, *, is_built_in: bool, is_call: bool = False) -> Match | None:
    """The routine that a call means. The result is None if the name has none, or if a built-in function fits better.

    Args:
        binder: binds the arguments.
        node: the call.
        is_built_in: whether the name has another meaning, which reports the error if no routine fits.
        is_call: whether the statement is CALL.
    """
    context = binder.context
    routines = visible_routines(context.call_names, node.schema, node.name)
    if node.overload is not None:
        routines = [(rank, one) for rank, one in routines if overload_id(one.signature) == node.overload]
        is_built_in = False
    if not routines and not is_call:
        return None
    by_name(context, node)
    args = [binder.bind(value) for value in values_of(node)]
    given = [domain_of(binder, arg) or arg.type for arg in args]
    if context.variables is not None and not context.names.path.is_stored:  # A stored call must keep its overload.
        given = [binder.common_domain([one]) or kind for one, kind in zip(values_of(node), given, strict=True)]
    found = best_routines(context, context.call_names, node, routines, given, is_built_in=is_built_in, is_call=is_call)
    if len(found) == 1 and found[0].routine is not None:
        if is_built_in and _is_contested(context, node, routines, given) and not _may_hide(context, found[0].routine):
            message = f"function {signature(node, args)} is not unique"
            hint = "A built-in function fits too. Qualify the name with its schema, or with pg_catalog."
            raise context.error(node, message, sqlstate.AMBIGUOUS_FUNCTION, hint)
        return Match(found[0].routine, found[0], args)
    if is_built_in and (not found or any(one.routine is None for one in found)):
        return None
    raise _no_match(context, node, args, "procedure" if is_call else "function", is_ambiguous=bool(found))


def _may_hide(context: StatementContext, routine: Routine) -> bool:
    """Whether a contested call means the routine.

    It does in stored text. In a string body, the routine must also belong to the caller or to its schema's owner.
    """
    names = context.call_names
    if names is not context.names:  # A new definition, which `bind_stored` also tries under former rules.
        return names.path.is_stored
    if names.path.is_stored or not has_current_rules():
        return True
    if context.variables is None:
        return False
    note_names(ALL_NAMES)
    access = names.dictionary.access
    owner = access.acl(routine.key).owner
    return owner == names.path.user or access.owns(owner, schema_key(routine.name))


def _is_contested(
    context: StatementContext, node: syntax.Call, routines: Sequence[tuple[int, Routine]], types: overloads.Types
) -> bool:
    """Whether PostgreSQL would choose a built-in function or a cast, although a routine hides it here."""
    names, name = context.call_names, bare_name(node.name)
    has_literal = len(node.args) == 1 and isinstance(node.args[0], syntax.String)
    if has_literal and not node.schema and name in LATEST_TYPE_NAMES and names_folder_type([name], names.types):
        return True
    found = best_routines(context, names, node, routines, types, is_built_in=True, as_postgresql=True)
    return any(one.routine is None for one in found)


def best_routines(
    context: StatementContext,
    names: Names,
    node: syntax.Call,
    routines: Sequence[tuple[int, Routine]],
    types: overloads.Types,
    *,
    is_built_in: bool,
    is_call: bool = False,
    as_postgresql: bool = False,
) -> list[Candidate]:
    """The best candidates for the types of a call's arguments, among `routines` and the built-in functions.

    Without `as_postgresql`, a built-in function competes only if its name is established and no argument is named.
    """
    labels = [arg.name if isinstance(arg, syntax.NamedArgument) else None for arg in node.args]
    candidates = list(_built_in_candidates(context, names, node, labels, as_postgresql)) if is_built_in else []
    for rank, routine in routines:
        parameters = parameters_of(routine, with_outputs=is_call)
        if (arranged := overloads.arrangement(parameters, labels, expands=not node.is_variadic)) is not None:
            declared = [routine_type(context.dictionary, parameter.type) for parameter in parameters]
            candidates.append(overloads.candidate(routine, rank, declared, *arranged))
    return overloads.best(context.dictionary, candidates, types)


def domain_of(binder: ExpressionBinder, arg: Expr) -> SqlType | None:
    """The domain of a cast or a column. Other expressions only know its base type."""
    match arg.steps[-1] if isinstance(arg, Fold) else arg:
        case Call(name="domain", args=(_, Const(value=name), *_)):
            found = binder.context.dictionary.types.get(name.removesuffix("[]"))
            return array_of(found) if found and name.endswith("[]") else found
        case Column(rel=rel, index=index):
            for source in (source for scope in binder.scope.outwards() for source in scope.relations):
                if source.rel == rel and source.table is not None and index < len(source.table.columns):
                    return source.table.columns[index].domain
    return None


def _built_in_candidates(
    context: StatementContext, names: Names, node: syntax.Call, labels: Sequence[str | None], as_postgresql: bool
) -> Iterator[Candidate]:
    if any(labels) and not as_postgresql:
        return
    searched, count, name = names.searched, len(node.args), bare_name(node.name)
    rank = searched.index("pg_catalog") if "pg_catalog" in searched else -1
    competes = competes_in_postgresql(name) if as_postgresql else name in established_names()
    for folder, types, is_variadic in _built_in_signatures(name):
        if not competes and (folder is None or folder.version is None):
            continue
        if folder is not None and not names.reaches(folder, node.schema):
            continue
        own = rank if folder is None or folder.version is None else _extension_rank(names, folder, node.schema)
        if _is_later_aggregate(name, types):
            own = len(searched) + 1
        if any(labels):
            if positions := positions_of(name, labels, len(types)):
                yield Candidate(None, own, tuple(types[at] for at in positions))
        elif is_variadic and count >= len(types):
            yield Candidate(None, own, (*types, *types[-1:] * (count - len(types))), (), True)
        elif count == len(types):
            yield Candidate(None, own, types)
    for function in context.functions.get(node.name, ()):
        if len(function.args) == count and not any(labels):
            yield Candidate(None, -1, tuple(kind for kind in function.args if isinstance(kind, SqlType)))


def _is_later_aggregate(name: str, types: Sequence[SqlType]) -> bool:
    """Whether PostgreSQL 15 lacks an aggregate. Programs define these themselves, and their calls must mean their own."""
    return name == "any_value" or (name in ("min", "max") and types[0].name in ("uuid", "bytea", "xid", '"char"'))


def _extension_rank(names: Names, folder: Manifest, qualifier: str | None) -> float:
    """An extension's function comes after the routines of its own schema, and after one that a stored text names."""
    schema = names.extensions[folder.name]
    if qualifier is not None or names.path.is_stored:
        return len(names.searched) + 1
    return names.searched.index(schema) + 0.5 if schema in names.searched else -1


def named_type(text: str) -> SqlType:
    """The type for a name in a `Signature`."""
    if text.endswith("[]"):
        return array_of(named_type(text[:-2]))
    return ANY if text == '"any"' else SqlType(text)


@cache
def _built_in_signatures(name: str) -> list[tuple[Manifest | None, tuple[SqlType, ...], bool]]:
    return [(folder, tuple(map(named_type, one.args)), one.variadic) for folder, _, one in REGISTRY.named(name)]


def signature(node: syntax.Call, args: Sequence[Expr]) -> str:
    """A call as messages show it."""
    shown = ["unknown" if arg.type is None else str(arg.type.unconstrained) for arg in args]
    for at, arg in enumerate(node.args):
        if isinstance(arg, syntax.NamedArgument):
            shown[at] = f"{arg.name} => {shown[at]}"
    return f"{node.schema + '.' if node.schema else ''}{bare_name(node.name)}({', '.join(shown)})"


def _no_match(
    context: StatementContext, node: syntax.Call, args: Sequence[Expr], kind: str, *, is_ambiguous: bool
) -> DatabaseError:
    advice = "You might need to add explicit type casts."
    if is_ambiguous:
        hint = f"Could not choose a best candidate {kind}. {advice}"
        return context.error(node, f"{kind} {signature(node, args)} is not unique", sqlstate.AMBIGUOUS_FUNCTION, hint)
    hint = f"No {kind} matches the given name and argument types. {advice}"
    return context.error(node, f"{kind} {signature(node, args)} does not exist", sqlstate.UNDEFINED_FUNCTION, hint)
