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
import threading
import time
from typing import Final
from urllib.parse import quote

from exdbsql.common.address import Address
from exdbsql.common.machine_memory import budget_bytes
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.schema.model.access import SUPERUSER
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.server.service import SqlService
from exdbsql.session.memory_budget import MemoryBudget, row_limit

_MEMORY: Final = "25%"
_PARENT_CHECK_S: Final = 0.5


def main() -> None:
    """Answer requests until the input closes."""
    threading.Thread(target=_exit_with_parent, args=(os.getppid(),), daemon=True).start()
    gc.freeze()
    memory_bytes = budget_bytes(_MEMORY)
    services: dict[str, SqlService] = {}
    for line in sys.stdin:
        command, name = json.loads(line)
        if command == "open":
            services[name] = _open(name, memory_bytes)
            print(f"postgresql://{SUPERUSER}@{services[name].address}/{quote(name, safe='')}", flush=True)
        elif name in services:  # a database of an earlier process is gone already
            # Stopping waits for leaked clients and running statements, which must not delay the next test.
            threading.Thread(target=_drop, args=(services.pop(name),), daemon=True).start()
    os._exit(0)


def _open(name: str, memory_bytes: int) -> SqlService:
    database = Database(name, Engine(Dictionary(), memory_limit=row_limit(memory_bytes)))
    database.watch.budget = MemoryBudget(database.engine, memory_bytes)
    service = SqlService(database, Address("127.0.0.1", 0))
    service.start()
    return service


def _drop(service: SqlService) -> None:
    service.stop()
    service.database.close()


def _exit_with_parent(parent: int) -> None:
    """The input stays open if a forked child of the parent survives it."""
    while os.getppid() == parent:
        time.sleep(_PARENT_CHECK_S)
    os._exit(0)


if __name__ == "__main__":
    main()
