"""Moves the declared column names of a view into its query, where pg_dump expects them."""

from collections.abc import Sequence
from typing import Final

from sqlglot import exp

from exdbsql.schema import sqlstate
from exdbsql.schema.base.identifiers import quote_name, quote_names
from exdbsql.schema.base.tokens import Token, tokenize
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.expressions import identifier_name
from exdbsql.schema.model.queries import parse_query

_AFTER_SELECT_LIST: Final = ("from", "where", "union", "intersect", "except", "order", "limit", "offset", "fetch")


def with_column_names(query: str, own: Sequence[str], declared: Sequence[str]) -> str:
    """A query like `query`, whose columns are called `own`, with the `declared` names."""
    if own == declared:
        return query
    if len(own) != len(declared):
        return f"SELECT {quote_names(declared)} FROM ({query}) AS widened"
    root, items = parse_query(query), _select_list(query)
    changed = [i for i, name in enumerate(declared) if own[i] != name]
    if not isinstance(root, exp.Select) or root.is_star or len(items) != len(own) or _uses_labels(root, own, declared):
        return f"SELECT * FROM ({query}) AS renamed ({quote_names(declared)})"
    for i in reversed(changed):
        item = items[i]
        label = 1 + item[-2].is_word("as") if isinstance(root.expressions[i], exp.Alias) else 0
        query = f"{query[: item[-1 - label].end]} AS {quote_name(declared[i])}{query[item[-1].end :]}"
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


def _uses_labels(root: exp.Select, own: Sequence[str], declared: Sequence[str]) -> bool:
    """Whether new labels could change the meaning of ORDER BY, GROUP BY or DISTINCT ON."""
    changed = [(old, new, item) for old, new, item in zip(own, declared, root.expressions, strict=False) if old != new]
    labels = {new for _, new, _ in changed}
    labels |= {old for old, _, item in changed if not isinstance(item, exp.Column) or item.table}
    clauses = filter(None, map(root.args.get, ("order", "group", "distinct")))
    return any(not c.table and identifier_name(c.this) in labels for one in clauses for c in one.find_all(exp.Column))


def _select_list(query: str) -> list[list[Token]]:
    """The tokens of each item of the outermost select list."""
    items: list[list[Token]] = []
    depth, previous = 0, ""
    for token in tokenize(query):
        if depth == 0 and token.is_word(*_AFTER_SELECT_LIST) and previous not in ("distinct", "as", "."):
            break
        if depth == 0 and (token.is_symbol(",") if items else token.is_word("select")):
            items.append([])
        elif items:
            items[-1].append(token)
        previous = query[token.start : token.end].lower()
        depth += (previous in ("(", "[")) - (previous in (")", "]"))
    return items
