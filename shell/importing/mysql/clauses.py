"""Reads the clauses of a statement.

sqlglot refuses a whole CREATE TABLE for one unknown attribute. Reading the clauses here limits the loss to that
attribute, and leaves only expressions and queries to sqlglot.
"""

import re
from typing import Final

from exdbsql.shell.importing.mysql.constants import content
from exdbsql.shell.importing.mysql.script import DumpError

TOKEN: Final = re.compile(
    r"""(?>[bBxX]?'(?>[^'\\]|\\.)*+')++|(?>"(?>[^"\\]|\\.)*+")++|(?>`[^`]*+`)++"""
    r"|[-+]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?(?!\w)|[\w$@]+|\S",
    re.DOTALL,
)


class Clauses:
    """A cursor over tokens. A part in parentheses is one token."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._spans: list[tuple[int, int]] = []
        self._index = depth = 0
        for match in TOKEN.finditer(text):
            self._spans.append((self._spans.pop()[0] if depth else match.start(), match.end()))
            depth += (match[0] == "(") - (match[0] == ")")

    def __bool__(self) -> bool:
        return self._index < len(self._spans)

    def peek(self, ahead: int = 0) -> str:
        """Returns a token in upper case, or "" after the last."""
        index = self._index + ahead
        return self._text[slice(*self._spans[index])].upper() if index < len(self._spans) else ""

    def take(self) -> str:
        """Takes a token as it is written."""
        if not self:
            raise DumpError(f'syntax error at the end of "{self._text[-60:]}"')
        self._index += 1
        return self._text[slice(*self._spans[self._index - 1])]

    def accept(self, *phrases: str) -> str:
        """Takes and returns the first of the phrases that comes next, or returns ""."""
        for phrase in phrases:
            words = phrase.split()
            if all(self.peek(ahead) == word for ahead, word in enumerate(words)):
                self._index += len(words)
                return phrase
        return ""

    def value(self) -> str:
        """Takes a name, string or number without its quotes. An equals sign may precede it."""
        self.accept("=")
        token = self.take()
        if token.startswith(("'", '"')):
            return content(token.encode(errors="replace")).decode()
        return token[1:-1].replace("``", "`") if token.startswith("`") else token

    def integer(self) -> int:
        """Takes an integer."""
        value = self.value()
        if not value.removeprefix("-").isdecimal():
            raise DumpError(f'expected a number, but found "{value}"')
        return int(value)

    def path(self, database: str) -> tuple[str, str]:
        """Takes a name, and returns its database and itself."""
        name = self.value()
        return (name, self.value()) if self.accept(".") else (database, name)

    def group(self) -> str:
        """Takes a part in parentheses if one comes next, and returns its inside."""
        return self.take()[1:-1] if self.peek().startswith("(") else ""

    def values(self) -> list[str]:
        """Takes a list of values in parentheses if one comes next."""
        return [item.value() for item in Clauses(self.group()).split()]

    def rest(self, until: str = "") -> str:
        """Takes the tokens up to the token `until` or the end, as they are written."""
        first = self._index
        while self and self.peek() != until:
            self._index += 1
        return self._text[self._spans[first][0] : self._spans[self._index - 1][1]] if self._index > first else ""

    def split(self) -> list[Clauses]:
        """Takes the rest as a list with commas."""
        items = []
        while self:
            items.append(Clauses(self.rest(",")))
            self.accept(",")
        return items
