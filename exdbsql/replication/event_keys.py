"""The outermost prefix of a command: the key of its events (:mod:`exdbsql.engine.txn.system.stream_events`)."""

from typing import Final

from exdbsql.engine.txn.event_state import KEY_BYTES

EVENT_KEY: Final = b"K"


def with_event_key(key: bytes, command: bytes) -> bytes:
    """Add the prefix."""
    return EVENT_KEY + key + command


def split_event_key(command: bytes) -> tuple[bytes, bytes]:
    """Return the key, or b"" if there is none, and the rest of a command."""
    return (command[1 : 1 + KEY_BYTES], command[1 + KEY_BYTES :]) if command[:1] == EVENT_KEY else (b"", command)
