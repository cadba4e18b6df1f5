"""Writes the node's output and log records from a dedicated thread.

A write blocks on a stopped terminal or a full pipe. It must not block shutdown, or the listener, whose peers would
consider the node dead.
"""

import json
import logging
import os
import sys
from contextlib import suppress
from datetime import datetime
from queue import SimpleQueue
from typing import Final, Self, TextIO

from exdbsql.engine.durability import progress
from exdbsql.schema.threads.supervisor import PROCESS

LAST_WORDS_S: Final = 1.0
"""How long the end of the process waits for what was said last."""


class Output(logging.Handler):
    """Writes lines to standard output, and unhandled warnings and recovery progress to standard error, with the time.

    Used as a context manager; may be called from any thread. With `as_json`, each line is a JSON object, which
    includes the `fields` attribute of a record.
    """

    def __init__(self, *, as_json: bool = False) -> None:
        super().__init__()
        self.addFilter(lambda record: record.levelno >= logging.WARNING or record.name == progress.log.name)
        self._as_json = as_json
        self._queue: SimpleQueue[tuple[TextIO | None, str] | None] = SimpleQueue()

    def say(self, line: str) -> None:
        """Write a line to standard output, soon."""
        self._put(sys.stdout, line, level="info", logger="exdbsql")

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record of the log to standard error, soon."""
        try:
            text = self.format(record)
        except Exception:  # noqa: BLE001 - values without a text, and the like: who writes to a log never hears of that
            self.handleError(record)
        else:
            self._put(
                sys.stderr, text, level=record.levelname.lower(), logger=record.name, **getattr(record, "fields", {})
            )

    def _put(self, stream: TextIO | None, text: str, **fields: object) -> None:
        now = datetime.now().astimezone()
        if self._as_json:
            line = json.dumps({"time": now.isoformat("T", "milliseconds"), **fields, "message": text}, default=str)
        else:
            line = f"{now.isoformat(' ', 'milliseconds')} {text}"
        self._queue.put((stream, line))

    def __enter__(self) -> Self:
        self._thread = PROCESS.start("output", self._write)
        if not logging.root.handlers:
            logging.root.addHandler(self)
            progress.log.setLevel(logging.INFO)
        return self

    def __exit__(self, *exception: object) -> None:
        logging.root.removeHandler(self)
        self._queue.put(None)
        self._thread.join(LAST_WORDS_S)

    def _write(self) -> None:
        while (said := self._queue.get()) is not None:
            stream, text = said
            if stream is not None:
                # A node goes on with its log on a full disk, or its terminal closed. print() would keep what it cannot write, and fail with that at the end.
                with suppress(OSError, ValueError):  # the latter where the program has closed it
                    os.write(stream.fileno(), f"{text}\n".encode(errors="backslashreplace"))
