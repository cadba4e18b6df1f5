"""Splits a psql script of PostgreSQL's regression tests into statements.

The product's lexer is not used, so that a fault in it cannot change what the suite runs.
"""

import hashlib
import re
from collections.abc import Iterator
from dataclasses import dataclass

PIECE = re.compile(
    r"""
      (?P<comment> --.* | /\*(?s:.*?)\*/ )
    | (?P<end> \\?; | \\g(?!etenv).* )
    | (?P<command> \\.* )
    | [eE]'(?>[^'\\]|\\(?s:.)|'')*+'
    | '[^']*+' | "[^"]*+"
    | (?P<quote>\$(?:[^\W\d]\w*)?\$) (?s:.*?) (?P=quote)
    | \w[\w$]* | (?s:.)
    """,
    re.VERBOSE,
)
COPY_IN = re.compile(r"copy\s.*\sfrom\s+stdin\b", re.IGNORECASE | re.DOTALL)
COPY_DATA = re.compile(r"[^\n]*\n(.*?)^\\\.$", re.DOTALL | re.MULTILINE)


@dataclass(frozen=True)
class Statement:
    line: int
    sql: str
    copy_data: str = ""

    @property
    def digest(self) -> str:
        """Identifies the statement within its file, independently of its line and layout."""
        return hashlib.sha256(" ".join(self.sql.split()).encode()).hexdigest()[:8]


def statements(script: str) -> Iterator[Statement]:
    """Yield the statements without comments. psql's own commands are omitted."""
    position = start = depth = 0
    sql = ""
    while piece := PIECE.match(script, position):
        position = piece.end()
        if piece["end"] and (depth <= 0 or piece["end"] != ";"):
            data = COPY_DATA.match(script, position) if COPY_IN.match(sql) else None
            if data:
                position = data.end()
            if sql:
                yield Statement(script.count("\n", 0, start) + 1, sql.rstrip(), data[1] if data else "")
            sql, depth = "", 0
        elif not piece["command"]:
            text = " " if piece["comment"] else piece[0]
            if not sql:
                start, text = piece.start(), text.lstrip()
            sql += text
            depth += {"(": 1, ")": -1}.get(text, 0)
