"""Migrates the directory of a standalone database that an earlier release has created.

After the replay of its log, the definitions are respelled, and a checkpoint replaces the old records. A marker file then
spares later starts this work. A start that is interrupted at any step repeats it.
"""

import logging
from typing import Final

from exdbsql.engine.durability.storage import Storage
from exdbsql.schema.files import strict_paths

log = logging.getLogger("exdbsql")

MARKER_FILE: Final = "upgraded-to-level-6"


def migrate(storage: Storage) -> None:
    """Migrate an open directory, unless that is done. The database stays usable if this fails."""
    marker = storage.folder / MARKER_FILE
    try:
        if not strict_paths.exists(marker):
            from exdbsql.engine.upgrade.respelling import respell  # Later starts need not load the compiler here.

            respell(storage.engine.dictionary, storage.engine.execute_ddl)
            storage.write_checkpoint()
            marker.touch(0o600)
    except Exception as error:  # noqa: BLE001  The data must open whatever has failed.
        log.warning("cannot finish the upgrade of %s, so the next start repeats it: %s", storage.folder, error)
