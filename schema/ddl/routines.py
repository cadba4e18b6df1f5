"""Parses CREATE, ALTER and DROP for functions, procedures and aggregates.

The rules that need the types of the arguments are in :mod:`exdbsql.schema.changes.routine_rules`.
"""

import math
from functools import partial
from typing import Any, Final, Literal

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.names import read_dropped
from exdbsql.schema.ddl.namespaces import read_setting
from exdbsql.schema.ddl.operators import read_alter_operator, read_create_operator
from exdbsql.schema.ddl.routine_names import (
    ROUTINE_KINDS,
    WrittenName,
    read_arguments,
    read_function_parts,
    read_routine_name,
    read_type_text,
    stored_routine,
    with_support_functions,
)
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_option
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.model.objects.routines import INVALID_DEFINITION, Aggregation, Argument, Routine
from exdbsql.schema.model.statements.ddl_statements import (
    AlterRoutine,
    CreateRoutine,
    DdlStatement,
    DropRoutine,
    SettingChange,
)
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.model.text.stored_calls import STATEMENT_WORDS
from exdbsql.schema.syntax.parse import parse_expression, parse_statement
from exdbsql.schema.syntax.reader import STRING
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.types.utility_reader import REPEATED_OPTION, UtilityReader

_FLAGS: Final[dict[str, tuple[str, Any]]] = {
    **{word: ("volatility", word) for word in ("immutable", "stable", "volatile")},
    **{f"parallel {word}": ("parallel", word) for word in ("unsafe", "restricted", "safe")},
    **dict.fromkeys(("security definer", "external security definer"), ("is_security_definer", True)),
    **dict.fromkeys(("security invoker", "external security invoker"), ("is_security_definer", False)),
    **dict.fromkeys(("strict", "returns null on null input"), ("is_strict", True)),
    "called on null input": ("is_strict", False),
    "leakproof": ("is_leakproof", True),
    "not leakproof": ("is_leakproof", False),
}
_OF_PROCEDURES: Final = ("language", "body", "is_security_definer")
_OTHER_LANGUAGES: Final = ("c", "internal", "plperl", "plpython", "pltcl", "plv8", "pljava", "pllua", "plr", "plsh")

_AGGREGATE_FUNCTIONS: Final = {"sfunc": "transition", "finalfunc": "final", "combinefunc": "combine"}
_AGGREGATE_VALUES: Final = ("initcond", "parallel", "sspace", "finalfunc_modify")
_FINAL_MODES: Final = ("read_only", "shareable", "read_write")


def read_routine_statement(reader: UtilityReader) -> DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    if reader.peek() == "operator" and reader.peek(2) in ("class", "family"):
        return None
    if reader.accept("create", "operator"):
        return CreateRoutine(read_create_operator(reader))
    if reader.accept("alter", "operator"):
        return read_alter_operator(reader)
    for modifiers in (("or", "replace"), ()):
        if reader.accept("create", *modifiers, "aggregate"):
            return CreateRoutine(_read_aggregate(reader), bool(modifiers))
        if reader.accept("create", *modifiers, "function"):
            return _read_create(reader, "function", or_replace=bool(modifiers))
        if reader.accept("create", *modifiers, "procedure"):
            return _read_create(reader, "procedure", or_replace=bool(modifiers))
    for kind in ROUTINE_KINDS:
        if reader.accept("alter", kind):
            return _read_alter(reader, kind)
        if reader.accept("drop", kind):
            return DropRoutine(*read_dropped(reader, partial(read_routine_name, kind=kind)))
    return None


def _invalid(message: str) -> ProgrammingError:
    return ProgrammingError(message, sqlstate=INVALID_DEFINITION)


def _read_create(reader: UtilityReader, kind: Literal["function", "procedure"], *, or_replace: bool) -> CreateRoutine:
    name = stored_routine(reader, read_function_parts(reader))
    arguments, _ = read_arguments(reader, defaults=True)
    result, returns_set = "", False
    if kind == "function" and reader.accept("returns", "table"):
        if any(one.mode in ("out", "inout") for one in arguments):
            message = "OUT and INOUT arguments aren't allowed in TABLE functions"
            raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR)
        arguments, returns_set = arguments + _read_table_columns(reader), True
    elif kind == "function" and not reader.next_is("returns", "null") and reader.accept("returns"):
        returns_set, result = reader.accept("setof"), read_type_text(reader)
    options, settings = _read_options(reader, kind, creating=True)
    if (standard := _read_standard_body(reader)) is not None:
        if "body" in options:
            raise _invalid("duplicate function body specified")
        if options.setdefault("language", "sql") != "sql":
            raise _invalid("inline SQL function body only valid for language SQL")
        options["body_form"], options["body"] = standard
    reader.expect_end()
    if "language" not in options:
        raise _invalid("no language specified")
    _require_language(options["language"])
    if "body" not in options:
        raise _invalid("no function body specified")
    routine = Routine(name, kind, arguments, result, returns_set, **{"rows": 1000.0 * returns_set, **options})
    return CreateRoutine(routine, or_replace, settings)


def _require_language(name: str) -> None:
    if name.rstrip("23u") in _OTHER_LANGUAGES:
        raise NotSupportedError(f'language "{name}" is not supported', hint="Use LANGUAGE sql or LANGUAGE plpgsql.")
    if name not in ("sql", "plpgsql"):
        raise ProgrammingError(f'language "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)


def _read_table_columns(reader: UtilityReader) -> tuple[Argument, ...]:
    columns = reader.in_parentheses(lambda _: Argument(reader.name("a column name"), read_type_text(reader), "table"))
    return tuple(columns)


def _read_options(
    reader: UtilityReader, kind: str, *, creating: bool
) -> tuple[dict[str, Any], tuple[SettingChange, ...]]:
    """The options by the names of the fields of `Routine`, and the SET and RESET clauses."""
    options: dict[str, Any] = {}
    settings: list[SettingChange] = []
    while True:
        token = reader.token()
        if verb := reader.accept_one_of("set", "reset"):
            settings.append(read_setting(reader, resets=verb == "reset"))
            continue
        if kind == "procedure" and reader.next_is("window"):
            raise _invalid("invalid attribute in procedure definition")
        found = _read_option(reader) or (_read_definition(reader, options) if creating else None)
        if found is None:
            return options, tuple(settings)
        if kind == "procedure" and found[0] not in _OF_PROCEDURES:
            raise reader.invalid("invalid attribute in procedure definition", token, INVALID_DEFINITION)
        if found[0] in options:
            raise reader.invalid(REPEATED_OPTION, token)
        options[found[0]] = found[1]


def _read_option(reader: UtilityReader) -> tuple[str, Any] | None:
    if word := reader.accept_token("cost", "rows"):
        is_negative = reader.accept("-")
        if (number := reader.token()) is None or number.kind is not TokenKind.NUMBER or not _is_float(number.value):
            raise reader.error(expected="a number")
        if (value := float(reader.take().value)) == 0 or is_negative:
            raise invalid_option(f"{word.value.upper()} must be positive")
        return word.value, value
    if word := reader.accept_token("support", "transform", "window"):
        raise reader.unsupported(f"{word.value.upper()} for a function", at=word)
    found = _FLAGS.get(reader.accept_phrase(_FLAGS) or "")
    if found is None and reader.next_is("parallel"):
        message = 'parameter "parallel" must be SAFE, RESTRICTED, or UNSAFE'
        raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR)
    return found


def _is_float(text: str) -> bool:
    try:
        return math.isfinite(float(text))
    except ValueError:
        return False


def _read_definition(reader: UtilityReader, options: dict[str, Any]) -> tuple[str, str] | None:
    if reader.accept("language"):
        return "language", reader.string() if reader.key == STRING else reader.name("a language")
    if not reader.accept("as"):
        return None
    body = reader.string()
    if reader.next_is(","):
        language = options.get("language", "c")
        _require_language(language)
        raise _invalid(f'only one AS item needed for language "{language}"')
    return "body", body


def _read_standard_body(reader: UtilityReader) -> tuple[str, str] | None:
    """The form and the canonical text of RETURN or BEGIN ATOMIC. In the latter, RETURN becomes SELECT."""
    if reader.accept("return"):
        return "return", _read_body_part(reader, is_expression=True)
    if not reader.accept("begin", "atomic"):
        return None
    statements = []
    while not reader.accept("end"):
        if reader.accept("return"):
            statements.append(f"SELECT {_read_body_part(reader, is_expression=True)}")
        elif (first := reader.token()) is None:
            raise reader.error(expected="END")
        elif first.kind is TokenKind.WORD and not first.is_word(*STATEMENT_WORDS):
            raise NotSupportedError(f"{first.value.upper()} is not yet supported in unquoted SQL function body")
        elif not first.is_symbol(";"):
            statements.append(_read_body_part(reader, is_expression=False))
        reader.expect(";")
    return "atomic", "; ".join(statements)


def _read_body_part(reader: UtilityReader, *, is_expression: bool) -> str:
    span = reader.skip_until(";")
    reader.parsed(span, parse_expression if is_expression else parse_statement)
    return canonical_text(reader.slice(*span))


def _read_alter(reader: UtilityReader, kind: str) -> AlterRoutine:
    target = read_routine_name(reader, kind)
    if reader.accept("rename", "to"):
        return AlterRoutine(target, new_name=sibling_name(target.name, reader.name("a new name")))
    if reader.accept("set", "schema"):
        return AlterRoutine(target, schema=reader.schema_name())
    if reader.next_is("depends") or reader.next_is("no", "depends"):
        raise reader.unsupported("DEPENDS ON EXTENSION")
    options, settings = ({}, ()) if kind == "aggregate" else _read_options(reader, "routine", creating=False)
    if not options and not settings:
        raise reader.error()
    reader.accept("restrict")
    return AlterRoutine(target, options, settings)


def _read_aggregate(reader: UtilityReader) -> Routine:
    """What follows CREATE AGGREGATE, in its current form or in the old one with BASETYPE."""
    name = stored_routine(reader, read_function_parts(reader))
    is_old = reader.peek(2) == "="
    arguments = () if is_old else read_arguments(reader, is_aggregate=True)[0]
    if any(one.mode in ("out", "inout") for one in arguments):
        raise reader.unsupported("an output argument of an aggregate")
    options, functions = _read_aggregate_options(reader)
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
        _choice(options, "finalfunc_modify", _FINAL_MODES),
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


def _read_aggregate_options(reader: UtilityReader) -> tuple[dict[str, str], dict[str, WrittenName]]:
    options: dict[str, str] = {}
    functions: dict[str, WrittenName] = {}
    for token in reader.items():
        name = reader.name("an option").removesuffix("1")
        if name not in (*_AGGREGATE_FUNCTIONS, *_AGGREGATE_VALUES, "stype", "basetype", "finalfunc_extra"):
            raise reader.unsupported(f"the aggregate option {name.upper()}", at=token)
        if name == "finalfunc_extra" and not reader.next_is("="):
            options[name] = "true"
            continue
        reader.expect("=")
        if name in _AGGREGATE_FUNCTIONS:  # Their resolution needs the state type, which may follow.
            options[name], functions[_AGGREGATE_FUNCTIONS[name]] = "", read_function_parts(reader)
        else:
            options[name] = _read_aggregate_value(reader, name)
    return options, functions


def _read_aggregate_value(reader: UtilityReader, name: str) -> str:
    token = reader.token()
    if name == "basetype" and token is not None and token.value.lower() == "any":
        return quote_name(reader.take().value.lower())
    if name in ("stype", "basetype"):
        return read_type_text(reader)
    sign = "-" if reader.accept("-") else ""
    if (token := reader.token()) is None or token.kind is TokenKind.SYMBOL:
        raise reader.error(expected="a value")
    return sign + reader.take().value
