"""Splits a psql script into statements, backslash commands and the data of COPY FROM STDIN."""

import re
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.lexer.statements import Splitter, StatementText
from exdbsql.schema.lexer.tokens import TokenKind, scan, unfinished_error

_END_OF_DATA: Final = re.compile(r"^\\\.[ \t]*\r?$", re.MULTILINE)


class ScriptReader:
    """Reads a script from start to end."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0

    def next_statement(self) -> StatementText | None:
        """The next statement or backslash command, or None at the end.

        Raises:
            ProgrammingError: a string, a quoted name or a comment is not terminated.
        """
        text, start, end = self._text, None, 0
        splitter = Splitter()
        for token in scan(text, self._position):
            self._position = token.end
            if token.kind is TokenKind.UNFINISHED:
                raise unfinished_error(text, token)
            if start is None and token.is_symbol("\\"):
                self._position = self._next_line()
                return StatementText(text[token.start : self._position].rstrip(), token.start)
            if not splitter.ends_statement(token):
                start, end = token.start if start is None else start, token.end
            elif start is not None:
                break
        return None if start is None else StatementText(text[start:end], start)

    def copy_data(self) -> StatementText:
        """The lines between the last statement and the end-of-data marker.

        Raises:
            DataError: the marker is missing, or another statement is on the line of the COPY.
        """
        start = self._next_line()
        if next(scan(self._text[self._position : start]), None) is not None:
            raise DataError(
                "COPY FROM STDIN must be the last statement on its line", sqlstate=sqlstate.BAD_COPY_FILE_FORMAT
            )
        marker = _END_OF_DATA.search(self._text, start)
        if marker is None:
            raise DataError(
                'the COPY data does not end with a line "\\."',
                sqlstate=sqlstate.BAD_COPY_FILE_FORMAT,
                hint="The file may be truncated.",
            )
        self._position = marker.end()
        return StatementText(self._text[start : marker.start()], start)

    def _next_line(self) -> int:
        return self._text.find("\n", self._position) + 1 or len(self._text)
