"""Takes the snapshots of a backup at one log position on all nodes, and serves them to the node that writes it.

That node announces a token to each member, and then appends the entry ``["backup", token]``. The entry changes no
state. A node that expects the token takes its snapshot when it applies the entry. The snapshots therefore have the same
definitions, and each has the node-local writes of exactly the logged transactions before the entry.
"""

from collections.abc import Callable, Generator
from contextlib import closing, suppress
from functools import partial
from typing import Any, Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.image import OWN, image
from exdbsql.schema.errors import ClusterError, Error, ProtocolError

MARK: Final = "backup"
PIECE_BYTES: Final = 1 << 20


class BackupMarks:
    """The :class:`~exdbsql.cluster.host.peer_calls.PeerService` of a database.

    Attributes:
        expected: by token, the function that takes the snapshot.
    """

    def __init__(self, engine: Engine) -> None:
        self.expected: dict[bytes, Callable[[], object]] = {}
        self._engine = engine
        self._readers: dict[bytes, int] = {}
        self._images: dict[bytes, tuple[int, Generator[list[Any]]]] = {}

    def reached(self, token: bytes) -> None:
        """Handle the log entry. A failure is reported when the snapshot is read."""
        capture = self.expected.pop(token, None)
        if capture is not None:
            with suppress(Error):
                capture()

    def answer(self, node_id: int, arguments: list[Any]) -> Any:
        """Serve one step of another node's backup. "read" gives a piece and whether it ends its chunk, or None."""
        match arguments:
            case ["expect", bytes(token)]:
                self._readers[token] = node_id
                self.expected[token] = partial(self._capture, token)
            case ["is installing", _]:
                return self._engine.exchange.is_installing
            case ["count" | "read" as step, bytes(token)]:
                if token not in self._images:
                    raise missed_mark()
                rows, pieces = self._images[token]
                return rows if step == "count" else next(pieces, None)
            case ["end", bytes(token)]:
                self._end(token)
            case _:
                raise ProtocolError("unknown backup request")
        return None

    def peer_lost(self, node_id: int) -> None:
        """End the snapshots that a node was reading."""
        for token in [token for token, reader in self._readers.items() if reader == node_id]:
            self._end(token)

    def _capture(self, token: bytes) -> None:
        engine = self._engine
        with engine.commit_lock:
            pieces = _pieces(image(engine, OWN))
            rows = sum(store.count() for store in engine.tables.values() if store.kind in OWN)
        next(pieces)
        self._images[token] = rows, pieces

    def _end(self, token: bytes) -> None:
        self._readers.pop(token, None)
        self.expected.pop(token, None)
        if token in self._images:
            self._images.pop(token)[1].close()


def missed_mark() -> ClusterError:
    """The error for a node that has no snapshot at the mark."""
    return ClusterError("the node was reconnecting or catching up during the backup", retryable=True)


def _pieces(chunks: Generator[bytes]) -> Generator[list[Any]]:
    with closing(chunks):
        yield []  # from here on, closing this generator ends the snapshot
        for chunk in chunks:
            for start in range(0, len(chunk), PIECE_BYTES):
                yield [chunk[start : start + PIECE_BYTES], start + PIECE_BYTES >= len(chunk)]
