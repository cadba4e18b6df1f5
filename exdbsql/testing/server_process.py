"""The process behind :class:`exdbsql.testing.server.Server`.

1. Each line of standard input is a JSON request, ``["open", name]`` or ``["drop", name]``. The reply to "open" is a
   line with the URL. "drop" has no reply.
2. Each database has its own engine, service and port. Databases therefore share no roles, settings, locks or
   statistics, as those of CREATE DATABASE would.
3. The process exits when its input closes or its parent dies.
"""

import gc
import json
import os
import sys
import time
from typing import Final
from urllib.parse import quote

from exdbsql.common.address import Address
from exdbsql.common.machine_memory import budget_bytes
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.credentials.accounts import account_password, can_name_accounts
from exdbsql.schema.memory.allocator import release_free_memory
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.threads.supervisor import PROCESS
from exdbsql.server.service import SqlService
from exdbsql.session.limits.memory_budget import MemoryBudget, row_limit
from exdbsql.session.limits.process_memory import resident_bytes

_MEMORY: Final = "25%"
_LARGE_BYTES: Final = 32 * 2**20
_PARENT_CHECK_S: Final = 0.5


class TemporaryDatabase:
    """An empty in-memory database that is served on a free loopback port."""

    def __init__(self, name: str, memory_bytes: int | None) -> None:
        self._resident_at_start = resident_bytes()
        database = Database(name, Engine(Dictionary(), memory_limit=memory_bytes and row_limit(memory_bytes)))
        if memory_bytes is not None:
            database.watch.use_budget(MemoryBudget(database.engine, memory_bytes))
        self._service = SqlService(database, Address("127.0.0.1", 0))
        self._service.start()
        login = SUPERUSER if can_name_accounts() else f"{SUPERUSER}:{quote(account_password(), safe='')}"
        self.url = f"postgresql://{login}@{self._service.address}/{quote(name, safe='')}"

    def drop(self) -> None:
        """End all sessions. Free a large database at once, because it would count against the next test's memory."""
        self._service.stop()
        self._service.database.close()
        watchdog = self._service.database.watch
        del self._service
        if resident_bytes() - self._resident_at_start > _LARGE_BYTES:
            while watchdog.is_running:  # its thread refers to the engine
                time.sleep(0.01)
            del watchdog
            gc.collect()
            release_free_memory()


def main() -> None:
    """Answer requests until the input closes."""
    PROCESS.start("parent", _exit_with_parent, os.getppid())
    gc.freeze()
    memory_bytes = budget_bytes(_MEMORY)
    databases: dict[str, TemporaryDatabase] = {}
    for line in sys.stdin:
        command, name = json.loads(line)
        if command == "open":
            databases[name] = TemporaryDatabase(name, memory_bytes)
            print(databases[name].url, flush=True)
        elif name in databases:  # a database of an earlier process is gone already
            # Dropping waits for leaked clients and running statements, which must not delay the next test.
            PROCESS.start("drop", databases.pop(name).drop)
    os._exit(0)


def _exit_with_parent(parent: int) -> None:
    """The input stays open if a forked child of the parent survives it."""
    while os.getppid() == parent:
        time.sleep(_PARENT_CHECK_S)
    os._exit(0)


if __name__ == "__main__":
    main()
