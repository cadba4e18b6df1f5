"""Shows a progress bar while SCATTER or GATHER runs. A second connection polls SHOW EXCHANGES."""

import sys
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import groupby
from operator import itemgetter
from typing import Any, Final

from exdbsql.schema.errors import Error
from exdbsql.shell.connection.database import Result
from exdbsql.shell.connection.link import CannotConnectError, ConnectionLostError, Link
from exdbsql.shell.connection.targets import second_link
from exdbsql.shell.connection.words import words
from exdbsql.shell.render.progress import progress_bar

POLL_S: Final = 0.15


def shows_progress(link: Link, sql: str) -> bool:
    """Whether `sql` is an exchange on a cluster node, and standard error is a terminal."""
    is_watched = sys.stderr.isatty() and link.description[1] is not None
    return is_watched and next((word.upper for word in words(sql)), "") in ("SCATTER", "GATHER")


def run_exchange(link: Link, sql: str) -> Result:
    """Run the statement. Without a second connection, or on an older server, it runs without a bar."""
    pid = None
    if link.transaction_state == "idle":  # an error would abort an open transaction
        with suppress(Error):
            ((pid,),) = link.execute("SELECT pg_backend_pid()").rows
    ended = threading.Event()
    watcher = threading.Thread(target=_draw, args=(_poll(link, pid, ended),), name="exdbsql-progress", daemon=True)
    watcher.start()
    try:
        return link.execute(sql)
    finally:
        ended.set()
        watcher.join(timeout=1)


def _draw(reports: Iterator[list[Any]]) -> None:
    with suppress(Error, OSError, CannotConnectError, ConnectionLostError):
        for phase, of_phase in groupby(reports, itemgetter(0)):
            with progress_bar(phase, delay=0) as report:
                for _, done, total in of_phase:
                    report(done, total)


def _poll(link: Link, pid: int | None, ended: threading.Event) -> Iterator[list[Any]]:
    """Yield phase, rows done and total. Without a `pid`, follow the newest exchange."""
    with closing(second_link(link)) as second:
        while not ended.wait(POLL_S):
            rows = second.execute("SHOW EXCHANGES").rows
            if not ended.is_set():
                yield from [progress for session, _, *progress in rows if pid in (None, session)][-1:]
