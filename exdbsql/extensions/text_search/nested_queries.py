"""``ts_stat`` and the form of ``ts_rewrite`` that run a query. It reads the snapshot of the calling statement."""

from collections import Counter
from typing import TYPE_CHECKING

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.extensions.text_search.rewriting import normalized, rewrite
from exdbsql.extensions.text_search.tsquery import TsQuery
from exdbsql.extensions.text_search.tsvector import WEIGHT_SHIFT, WEIGHTS
from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.threads.preemption import yielding

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction


def _rows(txn: Transaction, sql: str, types: list[str], expectation: str) -> list[Row]:
    from exdbsql.engine.routines.inputs import Parameters  # It imports the registry, which may import this module.

    host, rows = txn.given_values.host, list[Row]()
    assert host is not None, "only sessions run volatile functions"

    def run(txn: Transaction) -> None:
        statement = host.prepare(sql, Parameters(()), read_only=True, is_dynamic=True)
        found = statement.run(txn, ())
        if isinstance(found, int) or [kind.name for _, kind in statement.columns or ()] != types:
            raise invalid_argument(expectation)
        rows.extend(row for row in found if None not in row)

    host.in_series(txn, run)
    return rows


def statistics(txn: Transaction, sql: str, labels: str = "") -> list[tuple[str, int, int]]:
    """For each lexeme, the number of vectors that have it and of its occurrences with one of the weights."""
    weights = {weight for weight, label in enumerate(WEIGHTS) if label in labels.upper()}
    documents, entries = Counter[str](), Counter[str]()
    for (vector,) in _rows(txn, sql, ["tsvector"], "ts_stat query must return one tsvector column"):
        for word, places in yielding(vector.entries()):
            if count := sum(ord(p) >> WEIGHT_SHIFT in weights for p in places) if weights else len(places) or 1:
                documents[word] += 1
                entries[word] += count
    return [(word, documents[word], entries[word]) for word in sorted(documents, reverse=True)]


def rewrite_by_query(txn: Transaction, query: TsQuery, sql: str) -> TsQuery:
    """Apply each target and replacement that a query returns."""
    if not query.nodes:
        return query
    rules = _rows(txn, sql, ["tsquery"] * 2, "ts_rewrite query must return two tsquery columns")
    return normalized(rewrite(query, rules))
