"""Limits the size of a statement, and what its views, policies and stars add to it (54001).

Views that each read the one before twice double the plan at each level. Binding would take minutes to reach the limit,
so the texts of such views are measured before they are bound. Stored definitions and log entries are not limited.
"""

from contextlib import suppress
from itertools import islice
from typing import Final

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError, OperationalError
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_query
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.versioning.overrides import bind_stored

MOST_TOKENS: Final = 1_000_000
MOST_STORED_CHARACTERS: Final = 4_000_000
MOST_STAR_COLUMNS: Final = 500_000
MOST_OF_ONE_STAR: Final = 32_767

_FEW_USES: Final = 100
"""A statement with fewer uses of views and policies is bound without measuring them."""


def _too_large(cause: str, hint: str) -> OperationalError:
    message = f"the statement is too complex: {cause}"
    return OperationalError(message, sqlstate=sqlstate.STATEMENT_TOO_COMPLEX, hint=hint)


def check_tokens(text: str) -> None:
    """Raise 54001 if a text has too many tokens. The literals of a lifted list are not in it."""
    if len(text) > MOST_TOKENS and next(islice(scan(text), MOST_TOKENS, None), None):
        raise _too_large(f"it has more than {MOST_TOKENS:,} tokens", "Break it into several statements.")


def check_views(tree: syntax.Node, names: Names) -> None:
    """Raise 54001 if the views that a statement or a new view reads are too long, when each use is written out."""
    lengths, stored = dict[str, int](), Names(names.dictionary, STORED_PATH)

    @recursive
    def length_below(tree: syntax.Node, names: Names) -> int:
        length = 0
        for table in find_all(tree, syntax.TableRef):
            with suppress(DatabaseError):  # The binder reports it.
                if view := names.dictionary.views.get(names.relation(table.parts)):
                    if view.name not in lengths:
                        lengths[view.name] = len(view.query)  # A common table below may have the name of this view.
                        lengths[view.name] += length_below(bind_stored(parse_query, view.query), stored)
                    length += lengths[view.name]
        return length

    _check_characters(length_below(tree, names))


def _check_characters(count: int) -> None:
    if count > MOST_STORED_CHARACTERS:
        cause = f"its views and policies expand to more than {MOST_STORED_CHARACTERS:,} characters"
        raise _too_large(cause, "Read a view that is needed repeatedly in a WITH clause, or materialize it.")


class Expansion:
    """Counts what the binder adds to one statement."""

    def __init__(self, tree: syntax.Node, names: Names) -> None:
        self._tree, self._names = tree, names
        self._characters = self._columns = self._uses = 0

    def add_columns(self, fields: list[tuple[str, Expr]]) -> None:
        """Count the columns of a star. Each field of ``(row).*`` repeats the expression of the row."""
        self._columns += len(list(walk(tuple([value for _, value in fields]))))
        if self._columns > MOST_STAR_COLUMNS or len(fields) > MOST_OF_ONE_STAR:
            raise _too_large("its stars stand for too many columns", "Name the columns that it needs.")

    def add_text(self, text: str) -> None:
        """Count one use of a view or a policy."""
        if self._uses == _FEW_USES:
            check_views(self._tree, self._names)
        self._uses += 1
        self._characters += len(text)
        _check_characters(self._characters)
