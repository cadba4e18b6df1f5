"""PostgreSQL's rules for the definition of a routine, and for its replacement."""

from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.routine_lookup import resolved_type, support_calls, support_functions
from exdbsql.schema.model.objects.routines import (
    COMPATIBLE_POLYMORPHIC,
    COMPATIBLE_RANGES,
    INVALID_DEFINITION,
    POLYMORPHIC,
    PSEUDO_TYPES,
    SIMPLE_POLYMORPHIC,
    SIMPLE_RANGES,
    Aggregation,
    Operation,
    Routine,
    shown_type,
    user_type_name,
)
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.type_names import parse_type

_ANY = quote_name("any")

_TRIGGERS: Final = ("trigger", "event_trigger")


def invalid(message: str, detail: str | None = None, hint: str | None = None) -> ProgrammingError:
    """The error 42P13."""
    return ProgrammingError(message, sqlstate=INVALID_DEFINITION, detail=detail, hint=hint)


def completed(routine: Routine, dictionary: Dictionary) -> Routine:
    """A parsed routine with its actual types and its result, if it is valid."""
    arguments = tuple(replace(one, type=resolved_type(dictionary, one.type)) for one in routine.arguments)
    routine = replace(routine, arguments=arguments)
    _check_order(routine)
    _check_names(routine)
    if routine.operation is not None:
        return _completed_operator(routine, routine.operation, dictionary)
    if routine.aggregation is None:
        routine = replace(
            routine, result=_result(routine, routine.result and resolved_type(dictionary, routine.result))
        )
        _check_pseudo_types(routine)
        return routine
    options = replace(routine.aggregation, state_type=resolved_type(dictionary, routine.aggregation.state_type))
    return _completed_aggregate(replace(routine, aggregation=options), options, dictionary)


def _completed_operator(routine: Routine, options: Operation, dictionary: Dictionary) -> Routine:
    name, types = support_calls(routine)["function"]
    function = support_functions(dictionary, routine).get("function")
    is_built_in = function is None and (routine.qualifiers or dictionary.binder.is_built_in_function(bare_name(name)))
    if (
        name in dictionary.routines
        and not is_built_in
        and (function is None or function.signature != routine.signature)
    ):
        message = f"function {bare_name(name)}({', '.join(map(shown_type, types))}) does not exist"
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_FUNCTION)
    if function is not None and (function.is_temporary or function.returns_set):
        raise NotSupportedError("an operator with a temporary or set-returning function is not supported")
    result = function.result if function else support_result(dictionary, None, routine.support_sql("function"), types)
    has_join_options = options.join or options.hashes or options.merges
    if len(types) == 1 and (options.commutator or has_join_options):
        raise invalid("only binary operators can have COMMUTATOR, JOIN, HASHES or MERGES")
    if result != "boolean" and (options.negator or options.restrict or has_join_options):
        raise invalid("only boolean operators can have NEGATOR, RESTRICT, JOIN, HASHES or MERGES")
    if options.negator == bare_name(routine.name):
        raise invalid("operator cannot be its own negator or sort operator")
    return replace(routine, result=result)


def _completed_aggregate(routine: Routine, options: Aggregation, dictionary: Dictionary) -> Routine:
    state, inputs = options.state_type, [one.type for one in routine.inputs]
    if state.strip('"') in PSEUDO_TYPES and state not in POLYMORPHIC:
        raise invalid(f"aggregate transition data type cannot be {state}")
    check_polymorphic(routine, state, "transition")
    functions = support_functions(dictionary, routine)
    results = {}
    for field, (name, types) in support_calls(routine).items():
        results[field] = support_result(dictionary, functions.get(field), routine.support_sql(field), types)
        if field != "final" and results[field] != state and state not in POLYMORPHIC:
            message = f"return type of {field} function {bare_name(name)} is not {shown_type(state)}"
            raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH)
    is_strict = "transition" in functions and functions["transition"].is_strict
    if is_strict and options.initial is None and inputs[:1] != [state]:
        raise invalid(
            "must not omit initial value when transition function is strict and transition type is not compatible with "
            "input type"
        )
    if options.final_extra and "final" in functions and functions["final"].is_strict:
        raise invalid("final function with extra arguments must not be declared STRICT")
    if options.initial is not None and state not in POLYMORPHIC and user_type_name(state) is None:
        parse_type(state).parse(options.initial)
    return replace(routine, result=results.get("final", state))


def support_result(dictionary: Dictionary, function: Routine | None, name_sql: str, types: tuple[str, ...]) -> str:
    """The result type of a function of an aggregate. `function` is None for a built-in one."""
    if function is not None and function.returns_set:
        raise ProgrammingError(f"function {function} returns a set", sqlstate=sqlstate.DATATYPE_MISMATCH)
    if function is not None and (function.result not in POLYMORPHIC or not set(types).isdisjoint(POLYMORPHIC)):
        return function.result
    examples = {kind: "integer[]" if kind in ("anyarray", "anycompatiblearray") else "integer" for kind in POLYMORPHIC}
    arguments = ", ".join(f"NULL::{examples.get(kind, kind)}" for kind in types)
    found = dictionary.binder.result_type(f"{name_sql}({arguments})", dictionary)
    return types[0] if found == examples.get(types[0]) and found.endswith("[]") else found


def _check_order(routine: Routine) -> None:
    has_variadic = has_default = False
    for one in routine.arguments:
        is_input = one.mode not in ("out", "table")
        if has_variadic and (is_input or routine.kind == "procedure"):
            raise invalid(f"VARIADIC parameter must be the last {'input ' * is_input}parameter")
        if one.mode == "variadic" and not (one.type.endswith("[]") or one.type in ("anyarray", "anycompatiblearray", _ANY)):  # fmt: skip
            raise invalid("VARIADIC parameter must be an array")
        if one.default is not None and not is_input:
            raise invalid("only input parameters can have default values")
        if one.default is None and has_default and is_input:
            raise invalid("input parameters after one with a default value must also have defaults")
        if one.default is None and has_default and routine.kind == "procedure":
            raise invalid("procedure OUT parameters cannot appear after one with a default value")
        has_variadic |= one.mode == "variadic"
        has_default |= one.default is not None
    if len(routine.inputs) > 100:
        raise ProgrammingError("functions cannot have more than 100 arguments", sqlstate="54023")


def _check_names(routine: Routine) -> None:
    for arguments in (routine.inputs, routine.outputs):
        names = [one.name for one in arguments if one.name]
        for name in names:
            if names.count(name) > 1:
                raise invalid(f'parameter name "{name}" used more than once')


def _result(routine: Routine, declared: str) -> str:
    outputs = routine.outputs
    if routine.kind == "procedure":
        return "record" if outputs else "void"
    implied = "record" if len(outputs) > 1 else outputs[0].type if outputs else ""
    if declared and implied and declared != implied:
        raise invalid(f"function result type must be {shown_type(implied)} because of OUT parameters")
    if not (declared or implied):
        raise invalid("function result type must be specified")
    return declared or implied


def check_polymorphic(routine: Routine, kind: str, what: str = "result") -> None:
    """Raise 42P13 if the arguments do not determine a polymorphic type."""
    names: dict[tuple[str, ...], str] = {
        **{family: " or ".join(family) for family in (SIMPLE_RANGES, COMPATIBLE_RANGES)},
        SIMPLE_POLYMORPHIC: "anyelement, anyarray, anynonarray, anyenum, anyrange, or anymultirange",
        COMPATIBLE_POLYMORPHIC: "anycompatible, anycompatiblearray, anycompatiblenonarray, anycompatiblerange, or "
        "anycompatiblemultirange",
    }
    for family, listed in names.items():
        if kind in family and not any(one.type in family for one in routine.inputs):
            detail = f"A result of type {kind} requires at least one input of type {listed}."
            raise invalid(f"cannot determine {what} data type", detail)


def _check_pseudo_types(routine: Routine) -> None:
    result, is_sql = routine.result, routine.language == "sql"
    for kind in (result, *(one.type for one in routine.outputs)):
        check_polymorphic(routine, kind)
    if routine.body_form != "string" and any(one.type in POLYMORPHIC for one in routine.inputs):
        raise invalid("SQL function with unquoted function body cannot have polymorphic arguments")
    if result.strip('"') in PSEUDO_TYPES and result not in (*POLYMORPHIC, "record", "void", *(() if is_sql else _TRIGGERS)):  # fmt: skip
        raise _wrong_type(routine, f"cannot return type {result}")
    for one in routine.inputs if is_sql else routine.arguments:
        if one.type.strip('"') in PSEUDO_TYPES and one.type not in (*POLYMORPHIC, *(() if is_sql else ("record",))):
            raise _wrong_type(routine, f"cannot {'have arguments of' if is_sql else 'accept'} type {one.type}")
    if result in _TRIGGERS and routine.inputs:
        hint = "The arguments of the trigger can be accessed through TG_NARGS and TG_ARGV instead."
        raise invalid("trigger functions cannot have declared arguments", hint=hint if result == "trigger" else None)


def _wrong_type(routine: Routine, what: str) -> ProgrammingError | NotSupportedError:
    return (
        invalid(f"SQL functions {what}")
        if routine.language == "sql"
        else NotSupportedError(f"PL/pgSQL functions {what}")
    )


def check_replacement(old: Routine, new: Routine) -> None:
    """Raise an error unless every call of `old` is a call of `new` with the same result type."""
    if old.kind != new.kind:
        detail = f'"{bare_name(old.name)}" is {"an aggregate function" if old.aggregation else f"a {old.kind}"}.'
        raise ProgrammingError("cannot change routine kind", sqlstate=sqlstate.WRONG_OBJECT_TYPE, detail=detail)
    hint = f"Use DROP {old.kind.upper()} {old} first."
    if (old.result, old.returns_set) != (new.result, new.returns_set):
        what = "whether a procedure has output parameters" if old.kind == "procedure" else "return type of existing function"  # fmt: skip
        raise invalid(f"cannot change {what}", hint=hint)
    before, after = ([(one.name or f"column{i}", one.type) for i, one in enumerate(r.outputs, 1)] for r in (old, new))
    if old.result == "record" and before != after:
        detail = "Row type defined by OUT parameters is different."
        raise invalid("cannot change return type of existing function", detail, hint)
    for was, now in zip(old.inputs, new.inputs, strict=True):
        if was.name and was.name != now.name:
            raise invalid(f'cannot change name of input parameter "{was.name}"', hint=hint)
        if was.default is not None and now.default is None:
            raise invalid("cannot remove parameter defaults from existing function", hint=hint)
