"""Reads and writes all segments of a table as a Dask DataFrame; see docs/reference/dataframes.md. It needs the extra ``dask``."""

from exdbsql.integrations.dask.reading import read_table
from exdbsql.integrations.dask.writing import write_table

__all__ = ["read_table", "write_table"]
