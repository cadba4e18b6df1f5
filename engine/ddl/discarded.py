"""Reports the private tables that a transaction leaves behind, so that their rows and indexes are freed."""

from collections.abc import Iterable

from exdbsql.engine.mvcc.tables.table import StoredTable, footprint_of
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.shared.state import EngineState

Catalogs = Iterable[PrivateCatalog | None]


def report_discarded(engine: EngineState, ended: Catalogs, remaining: Catalogs) -> None:
    """Report the storage of the `ended` catalogs that neither the `remaining` ones nor the database have."""
    stores = _own_stores(ended)
    if held := footprint_of(store for store in stores if store.count()):
        committed = filter(None, (engine.tables.get(store.name) for store in stores))
        kept = {lazy_free for store in (*committed, *_own_stores(remaining)) for lazy_free in store.lazy_frees()}
        engine.hooks.on_discarded({lazy_free: size for lazy_free, size in held.items() if lazy_free not in kept}, ())


def _own_stores(catalogs: Catalogs) -> list[StoredTable]:
    return [store for catalog in catalogs if catalog is not None for store in catalog.own.values()]
