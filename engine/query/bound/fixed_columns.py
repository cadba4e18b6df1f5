"""Fixes the columns that a table gives to a join, where no list of names could stand for them.

The whole row of a join never grows, and the aliases of its columns go by position. Before such a table changes, it is
replaced by ``(SELECT a, b FROM t exdb_fixed) t``. The inner alias marks the subquery: the definition depends only on
the columns that it reads from it.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from exdbsql.engine.query.semantics.scope import Source
from exdbsql.schema.lexer.identifiers import quote_name, quote_names
from exdbsql.schema.model.text.references import Edits
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.spans import table_span

_MARK: Final = "exdb_fixed"


def as_subquery(text: str, table: syntax.TableRef, source: Source) -> Edits:
    """The edit that replaces a table by a query of its present columns."""
    (start, end), alias = table_span(text, table), "" if table.alias else quote_name(source.alias)
    return {(start, end): f"(SELECT {quote_names(source.owners[0][1])} FROM {text[start:end]} {_MARK}) {alias} "}


def fixed_targets(item: syntax.DerivedTable) -> Sequence[syntax.Target]:
    """The select items of a subquery, if it has the mark."""
    match item.query:
        case syntax.Select(from_=[table], targets=targets) if table.alias and table.alias.name == _MARK:
            return targets
    return ()


def joined_items(item: syntax.FromItem) -> Iterator[syntax.FromItem]:
    """The tables, subqueries and functions of a join."""
    if isinstance(item, syntax.Join):
        yield from joined_items(item.left)
        yield from joined_items(item.right)
    else:
        yield item
