"""Restores the named index of a pandas DataFrame. If its values are evenly spaced, only Arrow's metadata has them."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from exdbsql.schema.lexer.identifiers import fold


def declared_indexes(schema: Any) -> dict[str, range]:
    """The named ranges in the metadata."""
    return {
        str(index["name"]): range(index["start"], index["stop"], index["step"])
        for index in (schema.pandas_metadata or {}).get("index_columns", ())
        if isinstance(index, dict) and index["name"] is not None and str(index["name"]) not in schema.names
    }


def range_indexes(schema: Any, rows: int, columns: Sequence[str] | None = None) -> dict[str, range]:
    """The indexes that fit the number of rows and, if given, one of the columns. Metadata outlives removed rows."""
    return {
        name: values
        for name, values in declared_indexes(schema).items()
        if len(values) == rows and (columns is None or name in columns or fold(name) in columns)
    }


def with_indexes(batches: Iterable[Any], indexes: Mapping[str, range]) -> Iterator[Any]:
    """The record batches, with a further column for each index."""
    start = 0
    for batch in batches:
        whole, end = batch, start + batch.num_rows
        for name, values in indexes.items():
            whole = whole.append_column(name, list(values[start:end]))
        yield whole
        start = end
