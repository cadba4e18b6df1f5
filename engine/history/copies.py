"""Copies segments between the nodes of a cluster, to fill the gap that catching up from a snapshot leaves.

The requests are ``["find", cluster, stream position]`` and ``["read", run, file name, start, stop]``.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

from exdbsql.engine.history.recorder import History
from exdbsql.engine.history.segments import Segment
from exdbsql.engine.log.io_errors import io_error
from exdbsql.schema.errors import ClusterError, ProtocolError

PIECE_BYTES: Final = 512 << 10


def answer(history: History, applied: int, request: Sequence[Any]) -> Any:
    """Serve a request. `applied` is a stream position that this node had applied before the call.

    "find" describes a segment with the commits after a position: its run, name and size, and the position that it covers.
    The result is None if this node will never have them, and empty if it does not have them yet.
    """
    place, own = history.place, history.segments()
    segments = own + history.files.copies
    match request:
        case ["find", str(cluster), int(after)]:
            for one in segments:
                is_open = one in own[-1:] and history.is_live(one.run)
                start, end = one.stream_start(of_node=False), one.stream_end(of_node=False)
                covered = max(end, applied if is_open and one.end.entry == place.position.entry else 0)
                if str(one.cluster) == cluster and start <= after and (after < covered or is_open):
                    return [one.run, one.path.name, one.size, covered] if after < covered else []
            return [] if applied <= after or (history.is_live(place.run) and not own) else None
        case ["read", str(run), str(name), int(start), int(stop)]:
            return _read([one for one in segments if (one.run, one.path.name) == (run, name)], start, stop)
    raise ProtocolError("unknown request for the history of commits")


def _read(found: list[Segment], start: int, stop: int) -> bytes:
    if not found:
        raise ClusterError("the segment has been deleted")
    try:
        with found[0].path.open("rb") as file:
            file.seek(start)
            return file.read(min(stop - start, PIECE_BYTES))
    except OSError as problem:
        raise io_error(found[0].path, problem) from problem


def copy_after(history: History, after: int, ask: Callable[[list[Any]], Any]) -> bool:
    """Copy a peer's segment with the commits after a position, if it has one and the limit allows. Errors are raised."""
    if not (found := ask(["find", str(history.place.cluster), after])):
        return False
    (run, name, size, covered), files = found, history.files
    if size + sum(one.size for one in files.own + files.copies) > min(
        history.limit_bytes, history.writer.room() - size
    ):
        return False

    def pieces() -> Iterator[bytes]:
        for start in range(0, size, PIECE_BYTES):
            yield ask(["read", run, name, start, size])

    path = files.create(f"{covered:012d}-{after}.copy", pieces())
    with history.writer.lock:
        files.add_copy(path)
    return True
