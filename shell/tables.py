"""Re-exports :mod:`exdbsql.shell.render.tables`. Released programs import this path."""

from exdbsql.shell.render.escaping import visible
from exdbsql.shell.render.tables import Look, bare, cell_of, cells_of, row_count, table, vertical

__all__ = ["Look", "bare", "cell_of", "cells_of", "row_count", "table", "vertical", "visible"]
