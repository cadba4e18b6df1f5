"""Parses the names, argument lists and types by which DDL identifies routines."""

from collections.abc import Mapping
from typing import Final, cast

from exdbsql.schema.ddl.resolving_reader import ResolvingReader
from exdbsql.schema.lexer.identifiers import FUNCTION_NAME_WORDS, quote_name
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name
from exdbsql.schema.lexer.tokens import TokenKind, is_operator_symbol
from exdbsql.schema.model.names.routine_lookup import support_calls
from exdbsql.schema.model.objects.routines import UNRESERVED_TYPES, Argument, Mode, Routine, RoutineName, user_type_text
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.model.text.expressions import default_expression
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.type_names import (
    is_built_in,
    read_declared_type,
    read_folder_type,
    read_standard_domain,
    read_user_array,
    stored_type_sql,
)
from exdbsql.schema.types.utility_reader import UtilityReader

WrittenName = tuple[tuple[str, ...], int, int]
"""The parts of a name, and its offsets."""

ROUTINE_KINDS: Final = ("function", "procedure", "routine", "aggregate", "operator")
_SECOND_WORDS: Final = ("precision", "varying", "with", "without", "array", "default", "order")
"""Words after which the preceding word is a type, and not the name of an argument."""


def read_function_parts(reader: UtilityReader) -> WrittenName:
    """Consume the possibly qualified name of a routine."""
    start = reader.start
    word = reader.accept_one_of(*FUNCTION_NAME_WORDS)
    return (word,) if word else reader.dotted_name("a function name"), start, reader.end


def read_operator_parts(reader: UtilityReader) -> WrittenName:
    """Like `read_function_parts`, for ``[schema.]symbol`` or the quoted stored name of an operator."""
    start, schema = reader.start, []
    if reader.peek() == ".":
        schema.append(reader.name("a schema name"))
        reader.take()
    elif word := reader.accept_token("class", "family"):
        raise reader.unsupported(f"OPERATOR {word.value.upper()}", at=word)
    symbol = ""
    while (token := reader.token()) and is_operator_symbol(bare_name(token.value)):
        if symbol and token.start != reader.end:
            break
        symbol += reader.take().value
    if symbol in ("", "=>"):
        raise reader.error(expected="an operator")
    return (*schema, "<>" if symbol == "!=" else symbol), start, reader.end


def _read_operands(reader: UtilityReader) -> tuple[Argument, ...]:
    reader.expect("(")
    types = [] if reader.accept("none") else [read_type_text(reader)]
    reader.expect(",")
    if reader.next_is("none"):
        raise reader.error(hint="Postfix operators do not exist.")
    types.append(read_type_text(reader))
    reader.expect(")")
    return tuple(Argument("", one) for one in types)


def stored_routine(reader: UtilityReader, written: WrittenName, wanted: RoutineName | None = None) -> str:
    """The stored name of the routine that is `wanted`, or else of a new one."""
    if isinstance(reader, ResolvingReader):
        return reader.routine_name(*written, wanted)
    return reader.object_name(*written)


def support_function(reader: UtilityReader, written: WrittenName, arguments: tuple[Argument, ...] | None = None) -> str:
    """The name of a built-in function, or the stored name of a routine, for an aggregate, an operator or a range."""
    *schema, name = written[0]
    return name if schema == ["pg_catalog"] else stored_routine(reader, written, RoutineName("support", "", arguments))


def with_support_functions(reader: UtilityReader, routine: Routine, written: Mapping[str, WrittenName]) -> Routine:
    """An aggregate or an operator with the stored names and the qualifiers of its functions."""
    names, qualifiers = {}, []
    for field, (_, types) in support_calls(routine).items():
        parts, start, end = written[field]
        names[field] = support_function(reader, written[field], routine.arguments if routine.operation else None)
        qualifier = parts[-2] if len(parts) > 1 else None
        if isinstance(reader, ResolvingReader) and qualifier != "pg_catalog":
            qualifier, function = reader.support_choice(parts, types, is_operator=routine.operation is not None)
            names[field] = function.name if function else names[field]
            reader.replacements[start, end] = f" {f'{qualifier}.' if qualifier else ''}{quote_name(names[field])} "
        if qualifier in ("pg_catalog", PUBLIC_SCHEMA):
            qualifiers.append((field, qualifier))
    return replace(routine.with_support(names), qualifiers=tuple(qualifiers))


def read_routine_name(reader: UtilityReader, kind: str) -> RoutineName:
    """Consume the name of an existing routine, with or without its arguments."""
    if kind == "operator":
        written, wanted = read_operator_parts(reader), RoutineName(kind, "", _read_operands(reader))
        return wanted._replace(name=stored_routine(reader, written, wanted))
    written = read_function_parts(reader)
    has_list = kind == "aggregate" or reader.next_is("(")
    arguments, has_modes = read_arguments(reader, is_aggregate=kind == "aggregate") if has_list else (None, False)
    wanted = RoutineName(kind, "", arguments, has_modes)
    return wanted._replace(name=stored_routine(reader, written, wanted))


def read_arguments(
    reader: UtilityReader, *, defaults: bool = False, is_aggregate: bool = False
) -> tuple[tuple[Argument, ...], bool]:
    """Consume an argument list. Also return whether any argument has an explicit mode."""
    reader.expect("(")
    found: list[Argument] = []
    has_modes = False
    is_empty = reader.accept("*") if is_aggregate else reader.next_is(")")
    while not is_empty and (not found or reader.accept(",")):
        if is_aggregate and reader.next_is("order", "by"):
            break
        mode = _read_mode(reader)
        name = reader.take().value if _is_named(reader) else ""
        mode = mode or _read_mode(reader)
        has_modes |= mode is not None
        kind = read_type_text(reader)
        has_default = defaults and (reader.accept("default") or reader.accept("="))
        found.append(Argument(name, kind, mode or "in", _read_default(reader) if has_default else None))
    if is_aggregate and reader.next_is("order", "by"):
        raise reader.unsupported("a user-defined ordered-set aggregate")
    reader.expect(")")
    return tuple(found), has_modes


def _read_mode(reader: UtilityReader) -> Mode | None:
    if reader.accept("in", "out"):
        return "inout"
    word = reader.accept_one_of("in", "out", "inout", "variadic")
    return None if word is None else cast(Mode, word)


def _is_named(reader: UtilityReader) -> bool:
    first, second = reader.token(), reader.token(1)
    names = TokenKind.WORD, TokenKind.QUOTED_NAME
    if first is None or second is None or first.kind not in names or second.kind not in names:
        return False
    return not (second.is_word(*_SECOND_WORDS) or first.is_word("interval"))


def _read_default(reader: UtilityReader) -> str:
    return reader.parsed(reader.skip_item(), lambda text: default_expression(text, None) or canonical_text(text))


def read_type_text(reader: UtilityReader) -> str:
    """Consume a type. ``table.column%TYPE`` and the existence of a user-defined type are left to the statement."""
    length = 1
    while reader.peek(length) == ".":
        length += 2
    start, first, last = reader.start, reader.token(), reader.token(length - 1)
    if first is None or last is None or last.kind not in (TokenKind.WORD, TokenKind.QUOTED_NAME):
        raise reader.error(expected="a type")
    if reader.peek(length) == "%":
        table, column = reader.column_name("Specify the column as table.column%TYPE.")
        reader.take()
        reader.expect("type")
        return f"{quote_name(table)}.{quote_name(column)}%TYPE"
    if last.value not in UNRESERVED_TYPES and (found := read_folder_type(reader)) is not None:
        return stored_type_sql(found.unconstrained) + _read_brackets(reader)
    if (found := read_standard_domain(reader)) is not None:
        return user_type_text(found.name) + _read_brackets(reader)
    if length == 1 or first.value == "pg_catalog":
        if last.value in UNRESERVED_TYPES:
            reader.move_to(reader.at + length)
            return quote_name(last.value) + _read_brackets(reader)
        if length > 1 or is_built_in(last.value.removeprefix("_")) or reader.next_is("double", "precision"):
            return str(read_declared_type(reader).unconstrained)
    if (array := read_user_array(reader)) is not None and array.element is not None:
        return f"{user_type_text(array.element.name)}[]"
    written = reader.dotted_name("a type"), start, reader.end
    name = reader.type_name(*written) if isinstance(reader, ResolvingReader) else reader.object_name(*written)
    return user_type_text(name) + _read_brackets(reader)


def _read_brackets(reader: UtilityReader) -> str:
    is_array = reader.accept("array")
    while reader.accept("["):
        is_array = True
        if reader.next_is_number():
            reader.take()
        reader.expect("]")
    return "[]" * is_array
