"""Reads numbers and strings."""

import re
from typing import Final

from exdbsql.schema.lexer.escapes import decode_escapes, decode_unicode_escapes
from exdbsql.schema.lexer.tokens import string_parts
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.nodes import Expression
from exdbsql.schema.syntax.reader import NUMBER, Reader, syntax_error

_NUMBER_AND_MORE: Final = re.compile(r"(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?(\w*)")


def read_number(reader: Reader) -> nodes.Number:
    """Read an unsigned number. A letter directly after it is an error, and not a label."""
    if reader.key != NUMBER:
        raise reader.error(expected="a number")
    token = reader.take()
    if not token.value.isdigit() or reader.is_label():
        found = _NUMBER_AND_MORE.match(reader.text, token.start)
        if found is not None and found[1]:
            message = f'trailing junk after numeric literal at or near "{found[0]}"'
            raise syntax_error(reader.text, token.start, message)
    return nodes.Number(token.start, token.value)


def read_string(reader: Reader) -> Expression:
    """Read a string constant. The lexer never fails on an escape, so escapes are checked here."""
    token, text = reader.take(), reader.text
    start, prefix = token.start, text[token.start].lower()
    if prefix in "'$":
        return nodes.String(start, token.value)
    if prefix in "bx":
        return nodes.BitString(start, prefix + token.value)
    if prefix == "n":
        bpchar = nodes.TypeName(start, "bpchar", ("bpchar",), (), False)
        return nodes.Cast(start, nodes.String(start + 1, token.value), bpchar, is_literal=True)
    parts, escape = string_parts(text, token)
    if prefix == "e":
        return nodes.String(start, "".join(decode_escapes(part, start, text) for part in parts))
    return nodes.String(start, decode_unicode_escapes("".join(parts).replace("''", "'"), escape, start, text))
