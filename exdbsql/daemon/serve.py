"""``exdbsql serve``: runs a node (:mod:`.node`) until a signal arrives.

If the listener ends (duplicate node id, different dictionary, stopped cluster), the process exits with the reason. On
SIGTERM the node first drains, until any other reason to stop arrives.
"""

import os
import signal
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext, suppress
from queue import Empty, SimpleQueue
from types import FrameType
from typing import Any, Final

from exdbsql.common.address import Address
from exdbsql.common.platforms import require_unix
from exdbsql.common.signals import handling_stop_signals
from exdbsql.daemon.config import NodeConfig
from exdbsql.daemon.log_writer import Output
from exdbsql.daemon.node import Node
from exdbsql.schema.errors import DuplicateNodeIdError
from exdbsql.schema.files.shortages import waiting_imports
from exdbsql.schema.memory.allocator import use_one_arena
from exdbsql.schema.memory.collector import short_collections
from exdbsql.schema.threads.switch_interval import switch_interval

SWITCH_INTERVAL_S: Final = 0.0002
"""How long a pool thread may hold the GIL while the event loop waits. A short statement waits for it three times."""

Greeting = Callable[[Address], Iterable[str]]
Initializer = Callable[["NodeProcess"], None]
Sharing = Callable[[Node], AbstractContextManager[object]]


def serve(
    config: NodeConfig,
    *,
    say: Callable[[str], None] | None = None,
    greeting: Greeting | None = None,
    initialize: Initializer | None = None,
    until_eof: bool = False,
    sharing: Sharing = nullcontext,
    **options: Any,
) -> None:
    """Run a node until SIGTERM, SIGINT or SIGHUP, or until the cluster is stopped. Call it in the main thread.

    Args:
        config: what :func:`~exdbsql.daemon.config.load_config` gave.
        say: gets lines for people; standard output where it is None.
        greeting: returns further start-up lines, given the bound SQL address.
        initialize: runs in a thread once the ports are open. ``/ready`` fails until it returns, and its error stops
            the node.
        until_eof: also stop when standard input closes. A pipe closes even if its writer is killed.
        sharing: its block lasts from the start of the node until the beginning of its stop.
        options: passed to `open_configured`.

    Raises:
        Error: the node cannot start or go on: a schema with a mistake, a port in use, an id that is taken, another
            dictionary than the cluster's. The message says which.
    """
    require_unix("a server")
    use_one_arena()
    with short_collections():
        if say is not None:
            NodeProcess(config, say, greeting, initialize, **options).run(until_eof, sharing)
            return
        with Output(as_json=config.log.format == "json") as output:
            NodeProcess(config, output.say, greeting, initialize, **options).run(until_eof, sharing)


class NodeProcess(Node):
    """A node that has a process to itself."""

    def __init__(
        self,
        config: NodeConfig,
        say: Callable[[str], None],
        greeting: Greeting | None = None,
        initialize: Initializer | None = None,
        **options: Any,
    ) -> None:
        self._initializer, self._greeting = initialize, greeting
        # An Event has a lock, on which a signal that comes beside another one would wait for ever.
        self._end: SimpleQueue[int | None] = SimpleQueue()
        """The reasons to stop: the number of a signal, or None."""
        self._is_signalled = False
        super().__init__(config, say, **options)
        self.service.authenticator.is_initializing = initialize is not None

    def run(self, until_eof: bool = False, sharing: Sharing = nullcontext) -> None:
        """Serve until the end; see :func:`serve`."""
        if until_eof:
            self.database.engine.supervisor.start("input", self._stop_at_eof)
        try:
            switch_interval.lower(self, SWITCH_INTERVAL_S)
            with waiting_imports(self.database.engine.disk.can_stall), handling_stop_signals(self._stop_on_signal):
                self._serve(sharing)
        finally:
            switch_interval.restore(self)
        # After this error, a joining node would start again, and the signal would be lost.
        if self.failure is not None and not (self._is_signalled and isinstance(self.failure, DuplicateNodeIdError)):
            raise self.failure
        self._say(f"{self._name} has stopped")

    def _serve(self, sharing: Sharing) -> None:
        drained_s = 0.0
        try:
            self.start()
            if self._initializer is not None:
                self.database.engine.supervisor.start("initialization", self._initialize, self._initializer)
            with sharing(self):
                reason = self._wait_for_end()
            if reason == signal.SIGTERM and not self.service.authenticator.is_initializing:
                drained_s = self.drain(self._is_ended_within)
        finally:
            self.stop(drained_s)

    def _note_drain(self, limit_s: float) -> None:
        self._say(f"{self._name} drains for at most {limit_s:g} s; a second signal stops it at once")

    def _is_ended_within(self, timeout_s: float) -> bool:
        with suppress(Empty):
            self._end.get(timeout=timeout_s)
            return True
        return False

    def _initialize(self, initialize: Initializer) -> None:
        try:
            initialize(self)
        except Exception as error:  # noqa: BLE001 - it ends the process, which raises it
            if not self.service.is_stopping:
                self.failure = error
                self._end.put(None)
        else:
            self.service.authenticator.is_initializing = False

    def _greet(self) -> None:
        super()._greet()
        if self._greeting is not None and self.service.address is not None:
            for line in self._greeting(self.service.address):
                self._say(line)

    def _listener_ended(self) -> None:
        self._end.put(None)

    def _wait_for_end(self) -> int | None:
        while True:
            with suppress(Empty):  # a bound, because a wait without one holds signals up on some systems
                return self._end.get(timeout=1.0)

    def _stop_on_signal(self, number: int, frame: FrameType | None) -> None:
        self._is_signalled = True
        self._end.put(number)

    def _stop_at_eof(self) -> None:
        with suppress(OSError):
            while os.read(0, 4096):
                pass
        self._end.put(None)
