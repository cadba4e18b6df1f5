"""Shows a progress bar while an exchange or DDL runs. A second connection polls the node."""

import sys
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import groupby, islice
from operator import itemgetter
from typing import Any, Final

from exdbsql.common.result import Result
from exdbsql.schema.errors import Error
from exdbsql.shell.connection.link import CannotConnectError, ConnectionLostError, Link
from exdbsql.shell.connection.targets import second_link
from exdbsql.shell.connection.words import words
from exdbsql.shell.render.progress import progress_bar

POLL_S: Final = 0.15
_EXCHANGES: Final = "SHOW EXCHANGES"
_DDL: Final = "SELECT * FROM exdb_ddl_progress()"


def _progress_query(sql: str) -> str | None:
    """The query whose rows begin with a process ID and end with the phase, the rows done and the total."""
    match [word.upper for word in islice(words(sql), 2)]:
        case ["SCATTER" | "GATHER" | "EVICT", *_]:
            return _EXCHANGES
        case ["ALTER" | "COMMIT" | "END", *_] | ["CREATE", "INDEX" | "UNIQUE"]:
            return _DDL
    return None


def shows_progress(link: Link, sql: str) -> bool:
    """Whether `sql` can report progress, and standard error is a terminal."""
    query = _progress_query(sql) if sys.stderr.isatty() else None
    return query == _DDL or (query == _EXCHANGES and link.description[1] is not None)


def run_with_progress(link: Link, sql: str, params: dict[str, Any] | None = None) -> Result:
    """Run the statement. Without a second connection, it runs without a bar."""
    pid = None
    if link.transaction_state == "idle":  # an error would abort an open transaction
        with suppress(Error):
            ((pid,),) = link.execute("SELECT pg_backend_pid()").rows
    ended = threading.Event()
    reports = _poll(link, _progress_query(sql) or _DDL, pid, ended)
    watcher = threading.Thread(target=_draw, args=(reports,), name="exdbsql-progress", daemon=True)
    watcher.start()
    try:
        return link.execute(sql, params)
    finally:
        ended.set()
        watcher.join(timeout=1)


def _draw(reports: Iterator[list[Any]]) -> None:
    with suppress(Error, OSError, CannotConnectError, ConnectionLostError):
        for phase, of_phase in groupby(reports, itemgetter(0)):
            with progress_bar(phase, delay=0) as report:
                for _, done, total in of_phase:
                    report(done, total)


def _poll(link: Link, query: str, pid: int | None, ended: threading.Event) -> Iterator[list[Any]]:
    """Yield phase, rows done and total. Without a `pid`, follow the newest operation of this node's sessions."""
    if ended.wait(POLL_S):  # most statements need no second connection
        return
    with closing(second_link(link)) as second:
        second.execute("SET read_consistency = local")  # The node may be busy with the very statement.
        while True:
            rows = second.execute(query).rows
            if not ended.is_set():
                yield from [list(row[-3:]) for row in rows if row[0] is not None and pid in (None, row[0])][-1:]
            if ended.wait(POLL_S):
                return
