"""Syntax highlighting for shell commands and SQL. It colours the tokens that the server will see, also in bodies."""

from collections.abc import Callable, Iterator
from typing import Final

from prompt_toolkit.document import Document
from prompt_toolkit.formatted_text import StyleAndTextTuples
from prompt_toolkit.formatted_text.utils import split_lines
from prompt_toolkit.lexers import Lexer

from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.shell.commands import registry
from exdbsql.shell.connection.words import dollar_bodies, kind_of
from exdbsql.shell.editor.vocabulary import KEYWORDS

COLOURS: Final = {
    "command": "ansicyan",
    "sql.keyword": "bold ansigreen",
    "sql.string": "ansired",
    "sql.number": "ansimagenta",
    "sql.variable": "ansiblue",
    "sql.comment": "italic ansibrightblack",
}
_KEYWORDS: Final = frozenset(KEYWORDS)


class ShellLexer(Lexer):
    """Gives a shell command one colour, and SQL a colour for each kind of token."""

    def lex_document(self, document: Document) -> Callable[[int], StyleAndTextTuples]:
        """A function from line number to styled pieces."""
        text = document.text
        pieces: StyleAndTextTuples = [("class:command", text)] if registry.parse(text) else [*_pieces(text)]
        lines = list(split_lines(pieces))
        return lambda number: lines[number] if number < len(lines) else []


def _pieces(text: str) -> Iterator[tuple[str, str]]:
    """The whole text as pairs of style and text. Only white space and comments lie between tokens."""
    done, bodies = 0, dict(dollar_bodies(text))
    for token in scan(text):
        yield _gap(text[done : token.start])
        kind, typed = kind_of(token, text), text[token.start : token.end]
        if quote := bodies.get(token):
            closing = "" if token.kind is TokenKind.UNFINISHED else quote
            yield "class:sql.string", quote
            yield from _pieces(typed[len(quote) : len(typed) - len(closing)])
            yield "class:sql.string", closing
        else:
            yield f"class:sql.{'keyword' if kind == 'name' and typed.upper() in _KEYWORDS else kind}", typed
        done = token.end
    yield _gap(text[done:])


def _gap(text: str) -> tuple[str, str]:
    return "class:sql.comment" if text.strip() else "", text
