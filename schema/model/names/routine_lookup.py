"""Finds the routine that DDL names, and the types of its signature."""

from collections.abc import Iterable, Sequence

from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, split_name
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import user_type
from exdbsql.schema.model.objects.object_errors import undefined_column, undefined_type
from exdbsql.schema.model.objects.routines import (
    POLYMORPHIC,
    Routine,
    RoutineName,
    shown_type,
    user_type_name,
    user_type_text,
)
from exdbsql.schema.model.objects.row_types import system_table
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.standard_domains import STANDARD_DOMAIN_OIDS
from exdbsql.schema.types.type_names import stored_type_sql


def resolved_type(dictionary: Dictionary, text: str) -> str:
    """The type for a parsed one, which may be ``table.column%TYPE``. Raises 42704, 42P01 or 42703."""
    if text.endswith("%TYPE"):
        relation, _, name, *_ = (token.value for token in tokenize(text))
        if relation in dictionary.views:
            raise NotSupportedError("%TYPE of a view's column in the signature of a routine is not supported")
        if not (table := system_table(relation) or dictionary.table(relation)).has_column(name):
            raise undefined_column(name, relation)
        column = table.column(name)
        if (own := user_type(column)) is None:
            return stored_type_sql(column.type.unconstrained)
        return user_type_text(own.name) + "[]" * (column.domain or column.type).is_array
    if (missing := missing_type(dictionary, text)) is not None:
        raise undefined_type(missing, (*dictionary.types, *dictionary.tables))
    return text


def missing_type(dictionary: Dictionary, text: str) -> str | None:
    """The name in the text of a type, if no type or relation has it."""
    name = None if text.endswith("%TYPE") else user_type_name(text)
    if name is None or name in STANDARD_DOMAIN_OIDS or stored_system_relation(name):
        return None
    return None if name in dictionary.types or name in dictionary.tables or name in dictionary.views else name


def matching(dictionary: Dictionary, wanted: RoutineName) -> list[Routine]:
    """The routines that a name may mean. The list of a procedure may include its outputs if it has no modes."""
    named = dictionary.routines.get(wanted.name, ())
    overloads = [one for one in named if (one.kind == "operator") == (wanted.kind == "operator")]
    if wanted.arguments is None:
        kinds = {"function": ("function", "aggregate"), "procedure": ("procedure",)}.get(wanted.kind)
        return [one for one in overloads if kinds is None or one.kind in kinds]
    written = [one.type for one in wanted.arguments if one.mode != "out"]
    types = [resolved_type(dictionary, text) if text.endswith("%TYPE") else text for text in written]
    may_list_all = wanted.kind in ("procedure", "routine") and not wanted.has_modes
    return [
        routine
        for routine in overloads
        if [one.type for one in routine.inputs] == types
        or (may_list_all and routine.kind == "procedure" and [one.type for one in routine.arguments] == types)
    ]


def support_calls(routine: Routine) -> dict[str, tuple[str, tuple[str, ...]]]:
    """The name and the argument types of each function of an aggregate or an operator, by the field that names it."""
    if routine.operation is not None:
        return {"function": (routine.operation.function, tuple(one.type for one in routine.inputs))}
    if (options := routine.aggregation) is None:
        return {}
    state, inputs = options.state_type, tuple(one.type for one in routine.inputs)
    found = {
        "transition": (options.transition, (state, *inputs)),
        "final": (options.final, (state, *(inputs if options.final_extra else ()))),
        "combine": (options.combine, (state, state)),
    }
    return {field: (name, types) for field, (name, types) in found.items() if name is not None}


def support_functions(dictionary: Dictionary, routine: Routine) -> dict[str, Routine]:
    """Those of `support_calls` that are routines."""
    calls = (one for one in support_calls(routine).items() if routine.qualifier(one[0]) != "pg_catalog")
    found = {field: best_function(dictionary.routines.get(name, ()), types) for field, (name, types) in calls}
    return {field: one for field, one in found.items() if one is not None}


def called_functions(dictionary: Dictionary, routine: Routine) -> dict[str, Routine]:
    """The `support_functions` that run. Without a qualifier, an aggregate prefers an equal built-in function."""
    calls = support_calls(routine)
    return {
        field: one
        for field, one in support_functions(dictionary, routine).items()
        if routine.operation or routine.qualifier(field) or not dictionary.binder.is_hidden(one, calls[field][1])
    }


def best_function(overloads: Iterable[Routine], types: Sequence[str]) -> Routine | None:
    """The first function for some argument types. An exact match comes before a polymorphic one."""
    fitting = (one for one in overloads if one.kind == "function" and fits([arg.type for arg in one.inputs], types))
    return min(fitting, key=lambda one: one.signature != ", ".join(types), default=None)


def difference_function(dictionary: Dictionary, made: SqlType) -> Routine | None:
    """The SUBTYPE_DIFF of a range type, if that is a routine."""
    overloads = dictionary.routines.get(made.difference or "", ()) if isinstance(made, RangeType) else ()
    return next((one for one in overloads if one.signature == f"{made.subtype}, {made.subtype}"), None)


def fits(declared: Sequence[str], given: Sequence[str]) -> bool:
    """Whether a function may take arguments without converting them."""
    return len(declared) == len(given) and all(
        a in (b, *POLYMORPHIC) or (a, b) == ("text", "character varying") for a, b in zip(declared, given, strict=True)
    )


def written_name(stored: str) -> str:
    """A name as users write it: with its schema, unless that is public."""
    _, schema, name = split_name(stored)
    return name if schema == PUBLIC_SCHEMA else f"{schema}.{name}"


def not_unique(wanted: RoutineName) -> ProgrammingError:
    """The error 42725."""
    kind = "function" if wanted.kind == "aggregate" else wanted.kind
    hint = f"Specify the argument list to select the {kind} unambiguously."
    return ProgrammingError(f'{kind} name "{written_name(wanted.name)}" is not unique', sqlstate="42725", hint=hint)


def find_routine(dictionary: Dictionary, wanted: RoutineName) -> Routine:
    """The one routine that a name means. Raises 42883, 42725, 42809, or the errors of `resolved_type`."""
    found = matching(dictionary, wanted)
    if len(found) > 1:
        raise not_unique(wanted)
    name, kind = written_name(wanted.name), "function" if wanted.kind == "routine" else wanted.kind
    types = [shown_type(resolved_type(dictionary, one.type)) for one in wanted.arguments or () if one.mode != "out"]
    call = f"{name}({', '.join(types) or '*' * (kind == 'aggregate')})"
    if not found:
        message = f'could not find a {kind} named "{name}"' if wanted.arguments is None else f"{kind} {call} does not exist"  # fmt: skip
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_FUNCTION)
    if wanted.kind not in ("routine", found[0].kind) and (wanted.kind, found[0].kind) != ("function", "aggregate"):
        message = f"function {call} is not an aggregate" if kind == "aggregate" else f"{call} is not a {kind}"
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    return found[0]
