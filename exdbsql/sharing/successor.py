"""The process that takes a durable database over when its owner has left, and other processes still use it.

If an application's process took over, each recycled worker would restart the database. The successor stays as long as
any process is attached, and `LINGER_S` longer. It also ends if its node fails, as a server does, and an attached process
then starts another. It has its own session and none of the application's descriptors, and writes its log beside the
sockets.
"""

import logging
import os
import pickle
import subprocess
import sys
from contextlib import ExitStack
from logging.handlers import RotatingFileHandler
from threading import Event
from typing import TYPE_CHECKING, Final

from exdbsql.common.forking import NO_FORK
from exdbsql.common.shared_socket import shared_file
from exdbsql.common.signals import handling_stop_signals
from exdbsql.schema.errors import Error
from exdbsql.schema.memory.collector import paused_collections, short_collections
from exdbsql.schema.threads.supervisor import PROCESS
from exdbsql.sharing.link import Listeners, OwnSocket
from exdbsql.sharing.name_lock import NameLock
from exdbsql.sharing.ownership import Host, Ownership, await_failure

if TYPE_CHECKING:
    from exdbsql.sharing.share import Recipe

log = logging.getLogger("exdbsql")

LINGER_S: Final = 5.0
"""Covers the time in which a web server replaces all its workers."""
_LOG_BYTES: Final = 1 << 20
_READY: Final = b"ready"
_PROGRAM: Final = (
    "import os, pickle, sys; os.fork() and os._exit(0); sys.path[:] = pickle.load(sys.stdin.buffer); "
    f"from {__name__} import main; main()"
)
"""The fork leaves the application no child that it would have to wait for."""


def start_successor(ownership: Ownership, recipe: Recipe) -> bool:
    """Pass the ownership to a new process, and return when it serves. If that fails, the caller is still the owner."""
    if getattr(sys, "frozen", False) or not sys.executable:  # The executable would be the application.
        return False
    try:
        # gevent's Popen runs the fork handlers, which close the originals. No other child may get the copies or the pipes.
        with NO_FORK, ExitStack() as copies:
            descriptors = [os.dup(one.fileno()) for one in (ownership.lock, *ownership.listeners)]
            for descriptor in descriptors:
                copies.callback(os.close, descriptor)
            process = subprocess.Popen(
                [sys.executable, "-P", "-c", _PROGRAM],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                pass_fds=descriptors,
                start_new_session=True,
            )
        paths = [os.path.abspath(one) for one in sys.path]
        output, _ = process.communicate(pickle.dumps(paths) + pickle.dumps((recipe, descriptors)))
    except OSError as problem:
        log.warning("cannot start a process for the database %s: %s", recipe.name.dbname, problem)
        return False
    if is_ready := output.endswith(_READY):
        ownership.pass_on()
    return is_ready


def main() -> None:
    """Serve the database that standard input describes. The caller of a failed start opens it, and gets the error."""
    with paused_collections():
        recipe, (lock, *listeners) = pickle.load(sys.stdin.buffer)
    name = recipe.name
    handler = RotatingFileHandler(shared_file(name, "log"), "a", _LOG_BYTES, 1, "utf-8", delay=True)
    logging.basicConfig(handlers=[handler], format="%(asctime)s %(process)d %(message)s")
    ownership = Ownership(name, NameLock.adopt(shared_file(name, "lock"), lock), Listeners(*map(OwnSocket, listeners)))
    with handling_stop_signals(lambda number, frame: ownership.interrupt()), short_collections():
        host = recipe.open()
        os.write(1, _READY)
        os.dup2(2, 1)
        if host.server.database.replication is not None:
            PROCESS.start("failure", _end_at_failure, host, ownership)
        PROCESS.attempt("sharing", ownership.serve, host, LINGER_S)
        try:
            host.admit({})
        except Error:  # The directory was removed, and closing would write into the one that has its path now.
            ownership.end()
            os._exit(0)
        ownership.close(host)


def _end_at_failure(host: Host, ownership: Ownership) -> None:
    if await_failure(host, Event()):
        ownership.interrupt()
