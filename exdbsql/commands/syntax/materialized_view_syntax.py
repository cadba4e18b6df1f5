"""Parses the statements that run the query of a materialized view."""

from exdbsql.commands.statement import Control
from exdbsql.schema.ddl.materialized_views import read_query, read_with_data
from exdbsql.schema.ddl.names import read_column_names, read_if_not_exists
from exdbsql.schema.ddl.storage import accept_tablespace, accept_view_parameters
from exdbsql.schema.model.objects.table import StorageOption
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.utility_reader import UtilityReader


@lazy_dataclass(frozen=True)
class Materialize(Control):
    """CREATE MATERIALIZED VIEW if there is a `query`, otherwise REFRESH MATERIALIZED VIEW."""

    name: tuple[str, ...]
    query: str | None
    with_data: bool
    columns: tuple[str, ...] = ()
    if_not_exists: bool = False
    concurrently: bool = False
    storage: StorageOption = "auto"

    @property
    def tag(self) -> str:
        """The name of the command."""
        return f"{'REFRESH' if self.query is None else 'CREATE'} MATERIALIZED VIEW"


def read_create_materialized(reader: UtilityReader) -> Materialize | None:
    """What follows CREATE MATERIALIZED VIEW. The form with column types is plain DDL and gives None."""
    if_not_exists, name = read_if_not_exists(reader), reader.dotted_name()
    columns: tuple[str, ...] = ()
    if reader.next_is("("):
        if (token := reader.token(2)) is not None and token.value not in (",", ")"):
            return None
        columns = read_column_names(reader)
    reader.accept("using", "heap")
    storage = accept_view_parameters(reader)
    accept_tablespace(reader)
    return Materialize(name, read_query(reader), read_with_data(reader), columns, if_not_exists, storage=storage)


def read_refresh(reader: UtilityReader) -> Materialize:
    """What follows REFRESH. CONCURRENTLY only selects a table lock that admits readers."""
    reader.expect("materialized", "view")
    concurrently = reader.accept("concurrently")
    return Materialize(reader.dotted_name(), None, read_with_data(reader), concurrently=concurrently)
