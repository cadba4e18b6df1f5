"""Parses the definition in CREATE AGGREGATE, in its current form and in the old one with BASETYPE."""

from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.routine_names import (
    WrittenName,
    read_arguments,
    read_function_parts,
    read_type_text,
    stored_routine,
    with_support_functions,
)
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.model.objects.routines import INVALID_DEFINITION, Aggregation, Argument, Routine
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.types.utility_reader import UtilityReader

_FUNCTIONS: Final = {"sfunc": "transition", "finalfunc": "final", "combinefunc": "combine"}
_VALUES: Final = ("initcond", "parallel", "sspace", "finalfunc_modify")
_MODES: Final = ("read_only", "shareable", "read_write")


def read_aggregate(reader: UtilityReader) -> Routine:
    """What follows CREATE AGGREGATE."""
    name = stored_routine(reader, read_function_parts(reader))
    is_old = reader.peek(2) == "="
    arguments = () if is_old else read_arguments(reader, is_aggregate=True)[0]
    if any(one.mode in ("out", "inout") for one in arguments):
        raise reader.unsupported("an output argument of an aggregate")
    options, functions = _read_options(reader)
    for required in ("stype", "sfunc"):
        if required not in options:
            raise ProgrammingError(f"aggregate {required} must be specified", sqlstate=INVALID_DEFINITION)
    if is_old != ("basetype" in options):
        message = "aggregate input type must be specified" if is_old else "basetype is redundant with aggregate input type specification"  # fmt: skip
        raise ProgrammingError(message, sqlstate=INVALID_DEFINITION)
    if is_old and options["basetype"] != quote_name("any"):
        arguments = (Argument("", options["basetype"]),)
    aggregation = Aggregation(
        options["sfunc"],
        options["stype"],
        options.get("initcond"),
        options.get("finalfunc"),
        BOOLEAN.parse(options.get("finalfunc_extra", "false")),
        options.get("combinefunc"),
        _choice(options, "finalfunc_modify", _MODES),
        int(options["sspace"]) if options.get("sspace", "").isdecimal() else 0,
    )
    parallel = _choice(options, "parallel", ("unsafe", "safe", "restricted"))
    routine = Routine(
        name,
        "aggregate",
        arguments,
        language="internal",
        volatility="immutable",
        parallel=parallel,  # type: ignore[arg-type]  # `_choice` has checked it
        cost=1.0,
        aggregation=aggregation,
    )
    return with_support_functions(reader, routine, functions)


def _choice(options: dict[str, str], name: str, words: tuple[str, ...]) -> str:
    if (word := options.get(name, words[0]).lower()) not in words:
        message = f'parameter "{name}" must be {", ".join(words[:-1]).upper()}, or {words[-1].upper()}'
        raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR)
    return word


def _read_options(reader: UtilityReader) -> tuple[dict[str, str], dict[str, WrittenName]]:
    options: dict[str, str] = {}
    functions: dict[str, WrittenName] = {}
    for token in reader.items():
        name = reader.name("an option").removesuffix("1")
        if name not in (*_FUNCTIONS, *_VALUES, "stype", "basetype", "finalfunc_extra"):
            raise reader.unsupported(f"the aggregate option {name.upper()}", at=token)
        if name == "finalfunc_extra" and not reader.next_is("="):
            options[name] = "true"
            continue
        reader.expect("=")
        if name in _FUNCTIONS:  # Their resolution needs the state type, which may follow.
            options[name], functions[_FUNCTIONS[name]] = "", read_function_parts(reader)
        else:
            options[name] = _read_value(reader, name)
    return options, functions


def _read_value(reader: UtilityReader, name: str) -> str:
    token = reader.token()
    if name == "basetype" and token is not None and token.value.lower() == "any":
        return quote_name(reader.take().value.lower())
    if name in ("stype", "basetype"):
        return read_type_text(reader)
    sign = "-" if reader.accept("-") else ""
    if (token := reader.token()) is None or token.kind is TokenKind.SYMBOL:
        raise reader.error(expected="a value")
    return sign + reader.take().value
