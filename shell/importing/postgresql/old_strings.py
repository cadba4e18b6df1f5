"""Converts a script for ``standard_conforming_strings = off``, in whose strings a backslash starts an escape."""

import re
from typing import Final

from exdbsql.schema.lexer.tokens import TokenKind, scan

_OPENING: Final = re.compile(r"""\$[^$]*\$|/\*|.*?['"]""")
_PLAIN_STRING: Final = re.compile("[nN]?'")


def with_escape_strings(line: str, opening: str) -> tuple[str, str]:
    """Writes the strings of a line as ``E'...'`` if they may have a backslash.

    `opening` is the quote or comment that the previous line has left open. The second result is that of this line.
    """
    text = opening + line
    tokens = scan(text)
    while token := next(tokens, None):
        is_open = token.kind is TokenKind.UNFINISHED
        if (is_open or "\\" in token.value) and (quote := _PLAIN_STRING.match(text, token.start)):
            text = f"{text[: token.start]} E'{text[quote.end() :]}"
            tokens = scan(text, token.start)
        elif is_open and (found := _OPENING.match(text, token.start)):
            return text[len(opening) :], found[0]
    return text[len(opening) :], ""
