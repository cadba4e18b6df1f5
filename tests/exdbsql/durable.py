"""Durable databases for tests: how a crash leaves them, and all that a start must find again."""

import shutil
from pathlib import Path
from typing import Any

from exdbsql.database.database import Database
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.upgrade.text_ddl import fingerprint


def opened(folder: Path) -> Database:
    """The database in a folder, which checks its invariants."""
    storage = Storage.open(folder, debug=True)
    return Database("x", storage.engine, storage=storage)


def crashed(folder: Path, name: str = "copy") -> Path:
    """A copy beside it, as a process leaves it that is killed now."""
    copy = folder.parent / name
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(folder, copy)
    return copy


def state_of(database: Database) -> Any:
    """Everything of a database that a start must find again, but for where sequences are: they skip."""
    engine = database.engine
    stores = {}
    for name, store in engine.tables.items():
        store.check()
        dots = store.distributed
        numbers = None if dots is None else (dict(dots.items()), dict(dots.vector), dict(dots.floor))
        rows = sorted((repr(key), repr(row)) for key, row in store.rows_at().items())
        stores[name] = (rows, sorted(store.indexes), numbers)
    con = database.connect()
    digests = {name: con.execute("SELECT table_digest(?)", (name,)).fetchall() for name in stores}
    con.close()
    return engine.dictionary.to_sql(), fingerprint(engine.dictionary), stores, digests


def state_after_crash(folder: Path) -> Any:
    """What a start finds if the process is killed now."""
    database = opened(crashed(folder))
    try:
        return state_of(database)
    finally:
        database.close()
