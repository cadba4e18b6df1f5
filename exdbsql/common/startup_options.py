"""Parses libpq's connection parameter ``options``."""

import re
from collections.abc import Iterator

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ProgrammingError


def parse_options(text: str) -> Iterator[tuple[str, str]]:
    """Read ``-c name=value`` and ``--name=value``. A backslash escapes the next character."""
    words = (re.sub(r"\\(.)", r"\1", word) for word in re.findall(r"(?:\\.|\S)+", text))
    for word in words:
        name, equals, value = (next(words, "") if word == "-c" else word[2:]).partition("=")
        if not equals or not word.startswith(("-c", "--")):
            raise ProgrammingError(
                f"invalid command-line argument for server process: {word}",
                sqlstate=states.SYNTAX_ERROR,
                hint="Write options as -c name=value.",
            )
        yield name.lower().replace("-", "_"), value
