"""Keeps the folder of an engine open, so that an empty pool does not restart the database or its node."""

import os
import sys
from pathlib import Path
from typing import Any, Final

from sqlalchemy import exc

import exdbsql
from exdbsql.common.folder_paths import folder_path
from exdbsql.common.forking import close_in_children
from exdbsql.daemon.folder_recipe import FolderRecipe
from exdbsql.database.folder_settings import FolderSettings, configuring
from exdbsql.opening import open as open_folder
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.supervisor import call_from_finalizer
from exdbsql.sharing.shared_database import SharedDatabase

_FLAGS: Final = dict.fromkeys(("true", "on", "yes", "1"), True) | dict.fromkeys(("false", "off", "no", "0"), False)


class Folders:
    """Thread-safe. An engine has one folder, unless a ``do_connect`` listener chooses among several."""

    def __init__(self) -> None:
        self.after_fork()

    def connect(self, folder: Path, options: dict[str, Any]) -> exdbsql.Connection:
        """A connection that outlasts `close`. `options` are those of `exdbsql.open`, as values or as in a URL."""
        with self._lock:
            if folder not in self._open:
                path, values = folder_path(folder), {name: _value(name, given) for name, given in options.items()}
                self._open[folder] = path, _opened(path, values)
                close_in_children(self)
            return exdbsql.connect(self._open[folder][0])

    def close(self) -> None:
        """Release the folders. The next connection opens its folder again."""
        with self._lock:
            while self._open:
                _, (_, database) = self._open.popitem()
                database.close()

    def __del__(self) -> None:
        if self._open and not sys.is_finalizing():
            call_from_finalizer("close-folders", self.close)

    def after_fork(self) -> None:
        """Leave the handles to the parent."""
        self._lock = new_lock()
        self._open: dict[Path, tuple[Path, exdbsql.Database]] = {}


def _opened(path: Path, options: dict[str, Any]) -> exdbsql.Database:
    """Without options and variables, a folder opens as with `connect`, which also names the database after it."""
    if options or configuring(os.environ) or FolderSettings().with_variables(os.environ) != FolderSettings():
        return open_folder(path, **options)
    return SharedDatabase(FolderRecipe(path, FolderSettings()))


def _value(name: str, given: Any) -> Any:
    """`open` refuses a text that is not converted here."""
    if isinstance(given, tuple) and name != "join":
        raise exc.ArgumentError(f"an exdbsql URL accepts {name} only once")
    if isinstance(given, str) and name in ("no_tls", "http", "in_process"):
        return _FLAGS.get(given.lower(), given)
    return int(given) if name == "port" and isinstance(given, str) and given.isdecimal() else given
