"""Finds where the name of a type ends. `exdbsql.schema.types.type_names` resolves it."""

from typing import Final

from exdbsql.schema.lexer.identifiers import FUNCTION_NAME_WORDS
from exdbsql.schema.syntax import literals, nodes
from exdbsql.schema.syntax.reader import NUMBER, STRING, Reader

_CHARACTER: Final = ("character", "char", "nchar")
_FIELDS: Final = ("year", "month", "day", "hour", "minute", "second")
KEYWORD_TYPES: Final = frozenset({*_CHARACTER, "national", "bit", "double", "time", "timestamp", "interval"})
"""The first words of the types whose names can have several words."""


def read_type_name(reader: Reader) -> nodes.TypeName:
    """Read a type with its modifiers and array bounds."""
    start = reader.start
    modifiers: list[nodes.Expression] = []
    parts = _plain_type(reader, modifiers)
    is_array = reader.accept("array")
    while reader.key == "[" and (reader.peek() == "]" or (reader.peek(), reader.peek(2)) == (NUMBER, "]")):
        is_array = True
        reader.take()
        if reader.key == NUMBER:
            modifiers.append(literals.read_number(reader))
        reader.take()
    return nodes.TypeName(start, reader.text[start : reader.end], parts, modifiers, is_array)


def read_typed_literal(reader: Reader) -> nodes.Cast | None:
    """Read one of the `KEYWORD_TYPES` and a string. Without the string, nothing is consumed."""
    first, start, word = reader.at, reader.start, reader.key
    if reader.peek() == "." or (reader.peek() == "(" and reader.peek(2) != NUMBER):
        return None
    modifiers: list[nodes.Expression] = []
    parts = _plain_type(reader, modifiers)
    text = reader.text[start : reader.end]
    if reader.key != STRING:
        reader.move_to(first)
        return None
    if not modifiers and reader.keys[reader.at - 1] in _CHARACTER:  # Only a column or a cast defaults to char(1).
        text, parts = "bpchar", ("bpchar",)
    elif not modifiers and reader.keys[reader.at - 1] == "bit":  # The same holds for bit(1).
        text = '"bit"'
    value = literals.read_string(reader)
    if word == "interval" and reader.key in _FIELDS:
        fields_start = reader.start
        _interval_fields(reader, modifiers)
        text += " " + reader.text[fields_start : reader.end]
    return nodes.Cast(start, value, nodes.TypeName(start, text, parts, modifiers, False), is_literal=True)


def _plain_type(reader: Reader, modifiers: list[nodes.Expression]) -> tuple[str, ...]:
    if not reader.is_name() and reader.key not in FUNCTION_NAME_WORDS:
        raise reader.error(expected="a type")
    word, parts = reader.key, [reader.label()]
    while reader.accept("."):
        word = reader.key
        parts.append(reader.label())
    if word == "national":
        reader.accept_one_of("character", "char")
    if word in (*_CHARACTER, "national", "bit"):
        reader.accept("varying")
    elif word == "double":
        reader.accept("precision")
    elif word == "interval" and reader.key in _FIELDS:
        _interval_fields(reader, modifiers)
        return tuple(parts)
    if reader.key == "(":
        modifiers += filter(None, reader.in_parentheses(_modifier))
    if word in ("time", "timestamp") and not reader.accept("with", "time", "zone"):
        reader.accept("without", "time", "zone")
    return tuple(parts)


def _modifier(reader: Reader) -> nodes.Expression | None:
    if reader.is_name():
        reader.take()
        return None
    reader.accept_one_of("-", "+")
    return literals.read_string(reader) if reader.key == STRING else literals.read_number(reader)


def _interval_fields(reader: Reader, modifiers: list[nodes.Expression]) -> None:
    last = reader.take().value
    if reader.accept("to"):
        last = reader.expect_one_of(*_FIELDS)
    if last == "second" and reader.key == "(":
        modifiers += reader.in_parentheses(literals.read_number)
