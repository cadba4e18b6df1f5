"""Moves the declared column names of a view into its query, where pg_dump expects them."""

from collections.abc import Sequence

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.lexer.identifiers import quote_name, quote_names
from exdbsql.schema.model.text.queries import parse_stored_query
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import find_all


def with_column_names(query: str, own: Sequence[str], declared: Sequence[str]) -> str:
    """A query like `query`, whose columns are called `own`, with the `declared` names."""
    if own == declared:
        return query
    if len(own) != len(declared):
        return f"SELECT {quote_names(declared)} FROM ({query}) AS widened"
    root = parse_stored_query(query)
    if not isinstance(root, nodes.Select) or not _can_relabel(root, own, declared):
        return f"SELECT * FROM ({query}) AS renamed ({quote_names(declared)})"
    for target, old, new in reversed(list(zip(root.targets, own, declared, strict=True))):
        if old != new:
            query = f"{query[: target.value_end]} AS {quote_name(new)}{query[target.end :]}"
    return query


def column_positions(own: Sequence[str], declared: Sequence[str]) -> Sequence[int]:
    """The query's column for each column of a materialized view. ADD COLUMN may have widened a ``*`` in the query."""
    if len(own) == len(declared):
        return range(len(own))
    if any(own.count(name) != 1 for name in declared):
        raise OperationalError(
            "the query of the materialized view no longer returns its columns",
            sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Drop the materialized view and create it again.",
        )
    return [own.index(name) for name in declared]


def _can_relabel(root: nodes.Select, own: Sequence[str], declared: Sequence[str]) -> bool:
    """Whether each column is one item, and new labels keep the meaning of ORDER BY, GROUP BY and DISTINCT ON."""
    if len(root.targets) != len(own) or any(isinstance(target.value, nodes.Star) for target in root.targets):
        return False
    changed = [(old, new, item) for old, new, item in zip(own, declared, root.targets, strict=True) if old != new]
    labels = {(new,) for _, new, _ in changed}
    labels |= {
        (old,) for old, _, item in changed if not isinstance(item.value, nodes.ColumnRef) or item.value.parts != (old,)
    }
    keys = (*root.order, *root.group, *root.distinct_on)
    return not any(column.parts in labels for key in keys for column in find_all(key, nodes.ColumnRef))
