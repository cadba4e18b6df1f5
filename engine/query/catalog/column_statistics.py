"""Builds ``pg_stats`` and ``pg_statistic`` from samples of rows, such as the planner takes."""

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.catalog import sizes
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, array, row
from exdbsql.engine.query.catalog.types import type_row
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.row_security import may_read_all_rows
from exdbsql.schema.types.sql_types import REAL, SqlType
from exdbsql.schema.values.array import Array

_SAMPLED_ROWS: Final = 200
_LONGEST_COMMON_VALUE: Final = 1024
_COMMON_VALUES_KIND: Final = 1


class _Figures(NamedTuple):
    """The statistics of a column, with the names that ``pg_stats`` gives them."""

    null_frac: float
    avg_width: int
    n_distinct: float
    most_common_vals: Array | None
    most_common_freqs: Array | None


def pg_stats(source: CatalogSource, transaction: Any) -> Rows:
    """The columns that the role may read in all rows."""
    for name, table in source.tables.items():
        if may_read_all_rows(source.dictionary, name, source.role, ()):
            common = row(schemaname=source.schema(name), tablename=bare_name(name), inherited=False)
            for at, figures in enumerate(_of_table(source, transaction, table)):
                if may_read_all_rows(source.dictionary, name, source.role, (table.columns[at].name,)):
                    yield row(**common, attname=table.columns[at].name, **figures._asdict())


def pg_statistic(source: CatalogSource, transaction: Any) -> Rows:
    """The columns of all tables."""
    for name, table in source.tables.items():
        for number, one in enumerate(_of_table(source, transaction, table), 1):
            yield row(
                starelid=source.oid_of.relation(name), staattnum=number, stanullfrac=one.null_frac,
                stawidth=one.avg_width, stadistinct=one.n_distinct, stavalues1=one.most_common_vals,
                stakind1=_COMMON_VALUES_KIND if one.most_common_vals else 0, stanumbers1=one.most_common_freqs,
            )  # fmt: skip


def _of_table(source: CatalogSource, transaction: Any, table: Table) -> Iterator[_Figures]:
    """The figures of each column. An empty table has none, nor has one whose columns are being changed."""
    if rows := sizes.sampled_rows(transaction, table, _SAMPLED_ROWS):
        total = max(int(sizes.row_count(table.name, None, transaction)), len(rows))
        for at, column in enumerate(table.columns):
            length = type_row(source, source.oid_of.type(column.type))["typlen"]
            yield _of_column([one[at] for one in rows], column.type, length, total)


def _of_column(sample: list[Any], t: SqlType, length: int, table_rows: int) -> _Figures:
    counts = Counter(t.format(value) for value in sample if value is not None)
    if not counts:
        return _Figures(1.0, max(length, 0), 0.0, None, None)
    present = counts.total()
    width = length if length > 0 else 1 + sum(len(text.encode()) * n for text, n in counts.items()) // present
    distinct = _distinct_values(counts, table_rows * present / len(sample))
    common = {text: n for text, n in counts.most_common() if n > 1 and len(text) <= _LONGEST_COMMON_VALUE}
    return _Figures(
        REAL.coerce(1 - present / len(sample)),
        width,
        REAL.coerce(-distinct / table_rows if distinct > table_rows / 10 else distinct),  # A fraction is negative.
        array(common) or None,
        array(REAL.coerce(n / len(sample)) for n in common.values()) or None,
    )


def _distinct_values(counts: Counter[str], population: float) -> int:
    """The estimator Duj1 of Haas and Stokes."""
    size, singles = counts.total(), sum(n == 1 for n in counts.values())
    return round(size * len(counts) / (size - singles + singles * size / population))
