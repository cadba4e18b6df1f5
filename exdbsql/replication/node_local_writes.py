"""Commits that have a part on one node's disk alone: whether they took place, for the next life of that node.

A durable node writes what a transaction has changed of LOCAL and DISTRIBUTED tables to its disk, and only then proposes the rest. If it is killed in
between, its next life has to hear whether the commit took place. Most often it gets the entry itself with the log. Where it was away so
long that it gets the state of another node in place of that, the state says it: a part of it are the tokens of such commits, by node.

They are kept for as long as they may be asked for, however much is committed meanwhile, and still they are few. A commit takes a *place* of those that its
node has under way, and its token stays there until the node uses the place again. By then the disk of the node has the whole of the former commit, for it is
synced before anything is proposed (:meth:`NodeStorage.keep_prepared`). The same is true of everything that a former life has left, once a node commits in the
next one.

An entry of the log says all this in front of the command: the byte "O", the place in 4 bytes, the token, and then the command as it is without.
"""

from collections.abc import Container
from typing import Final

from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types import codec

OWN_PART: Final = b"O"
"""What such an entry begins with."""

_CHUNK: Final = "own parts"
_PLACE_BYTES: Final = 4
_TOKEN_BYTES: Final = 16
_TOKEN_AT: Final = 1 + _PLACE_BYTES
_COMMAND_AT: Final = _TOKEN_AT + _TOKEN_BYTES


def with_local_writes(place: int, token: bytes, command: bytes) -> bytes:
    """The entry for a commit that has a part on its node's disk alone."""
    return OWN_PART + place.to_bytes(_PLACE_BYTES, "big") + token + command


def command_in(entry: bytes) -> bytes:
    """The command behind what `with_local_writes` has put there.

    Raises:
        ProtocolError: there is none.
    """
    command = entry[_COMMAND_AT:]
    if not command or command[:1] == OWN_PART:
        raise ProtocolError("log entry has no command after its node-local write token")
    return command


class LocalWriteTokens:
    """The tokens of these commits, the same on every node: changed by the log alone."""

    def __init__(self) -> None:
        self._of_nodes: dict[int, tuple[int, dict[int, bytes]]] = {}
        """By node: its latest incarnation that has committed so, and the tokens by place."""

    def add(self, node_id: int, incarnation: int, entry: bytes) -> None:
        """This entry was committed."""
        latest = self._of_nodes.get(node_id)
        if latest is None or latest[0] != incarnation:
            latest = self._of_nodes[node_id] = incarnation, {}
        latest[1][int.from_bytes(entry[1:_TOKEN_AT], "big")] = entry[_TOKEN_AT:_COMMAND_AT]

    def of_node(self, node_id: int) -> Container[bytes]:
        """The tokens of one node's commits that took place, as far as it may have to ask."""
        _, tokens = self._of_nodes.get(node_id, (0, {}))
        return frozenset(tokens.values())

    def chunk(self) -> bytes:
        """For a snapshot."""
        nodes = [[node_id, life, list(tokens.items())] for node_id, (life, tokens) in self._of_nodes.items()]
        return codec.pack([_CHUNK, nodes])

    @classmethod
    def from_chunk(cls, chunk: bytes) -> "LocalWriteTokens":
        """From a snapshot. Raises ProtocolError."""
        made = cls()
        try:
            kind, nodes = codec.unpack(chunk)
            if kind != _CHUNK:
                raise ValueError(f"unexpected chunk kind {kind!r:.20}")
            for node_id, incarnation, tokens in nodes:
                made._of_nodes[node_id] = incarnation, {int(place): bytes(token) for place, token in tokens}
        except (ValueError, TypeError) as problem:
            raise ProtocolError(f"invalid snapshot: {problem}") from problem
        return made
