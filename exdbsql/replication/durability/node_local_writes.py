"""Records the outcome of commits with node-local writes, for recovery after a crash.

A durable node writes changes of LOCAL and DISTRIBUTED tables to disk before it proposes the rest of a transaction.
After a crash, it usually learns the outcome from the log. It may receive a snapshot instead, so the replicated state
contains the tokens of such commits for each node.

Tokens are kept as long as they may be needed, and their number is bounded. Each pending commit takes a slot (`place`),
where its token stays until the node reuses the slot. The earlier commit is on disk by then, because
:meth:`NodeStorage.keep_prepared` syncs before each proposal. The same holds for all commits of an earlier incarnation
once the next one commits.

The log entry consists of the byte "O", the slot in 4 bytes, the token, and the ordinary command.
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
    """Build the log entry for a commit with node-local writes."""
    return OWN_PART + place.to_bytes(_PLACE_BYTES, "big") + token + command


def command_in(entry: bytes) -> bytes:
    """Return the command without the prefix that `with_local_writes` added.

    Raises:
        ProtocolError: there is none.
    """
    command = entry[_COMMAND_AT:]
    if not command or command[:1] == OWN_PART:
        raise ProtocolError("log entry has no command after its node-local write token")
    return command


class LocalWriteTokens:
    """The tokens of commits with node-local writes. Only the log changes them, so they are equal on every node."""

    def __init__(self) -> None:
        self._of_nodes: dict[int, tuple[int, dict[int, bytes]]] = {}
        """By node: its latest incarnation that has committed so, and the tokens by place."""

    def add(self, node_id: int, incarnation: int, entry: bytes) -> None:
        """Record a committed entry."""
        latest = self._of_nodes.get(node_id)
        if latest is None or latest[0] != incarnation:
            latest = self._of_nodes[node_id] = incarnation, {}
        latest[1][int.from_bytes(entry[1:_TOKEN_AT], "big")] = entry[_TOKEN_AT:_COMMAND_AT]

    def of_node(self, node_id: int) -> Container[bytes]:
        """Return the committed tokens that a node may need for recovery."""
        _, tokens = self._of_nodes.get(node_id, (0, {}))
        return frozenset(tokens.values())

    def chunk(self) -> bytes:
        """For a snapshot."""
        nodes = [
            [node_id, incarnation, list(tokens.items())] for node_id, (incarnation, tokens) in self._of_nodes.items()
        ]
        return codec.pack([_CHUNK, nodes])

    @classmethod
    def from_chunk(cls, chunk: bytes) -> LocalWriteTokens:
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
