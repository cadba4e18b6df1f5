"""Caches the compiled row filters of a database. A merge may ask for one for each row."""

from copy import copy
from typing import TYPE_CHECKING, Final

from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.shipment import RowFilter
from exdbsql.schema.errors import ConflictError, Error
from exdbsql.schema.model.dictionary import Dictionary

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

MAX_ENTRIES: Final = 512


class FilterCache:
    """The filters for the current dictionary, and the errors of the texts that do not fit it."""

    def __init__(self, database: EngineState) -> None:
        self._database = database
        self._dictionary: Dictionary | None = None
        self._entries: dict[tuple[int, str], RowFilter | Error] = {}

    def compile(self, store: StoredTable, text: str) -> RowFilter:
        """Return the filter for a stored text, or raise an Error. The caller holds the commit lock."""
        dictionary, key = self._database.dictionary, (store.definition.id, text)
        if store.is_obsolete:
            raise ConflictError(f"table {store.name} was altered during the exchange")
        if dictionary is not self._dictionary or len(self._entries) > MAX_ENTRIES:
            self._dictionary, self._entries = dictionary, {}
        found = self._entries.get(key)
        if found is None:
            try:
                found = compiler().row_filter(text, store.definition, dictionary)
            except Error as error:
                found = copy(error)  # a traceback would keep the frames of an exchange
            self._entries[key] = found
        if isinstance(found, Error):
            raise copy(found)
        return found
