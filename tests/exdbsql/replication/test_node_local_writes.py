"""Commits that have a part on one node's disk alone: what the cluster remembers of them."""

import pytest

from exdbsql.replication.durability.node_local_writes import LocalWriteTokens, command_in, with_local_writes
from exdbsql.schema.errors import ProtocolError


def token(number: int) -> bytes:
    return number.to_bytes(16, "big")


def test_an_entry_has_the_command_as_it_is() -> None:
    assert command_in(with_local_writes(3, token(1), b"command")) == b"command"


@pytest.mark.parametrize("entry", [b"O", with_local_writes(0, token(1), b""), with_local_writes(0, token(1), b"O1")])
def test_an_entry_without_a_command_is_refused(entry: bytes) -> None:
    with pytest.raises(ProtocolError):
        command_in(entry)


def test_a_token_stays_until_its_place_or_the_next_life_is_used() -> None:
    parts = LocalWriteTokens()
    for place, number in [(0, 1), (1, 2), (0, 3)]:
        parts.add(5, 77, with_local_writes(place, token(number), b"c"))
    parts.add(6, 77, with_local_writes(0, token(4), b"c"))
    assert [token(number) in parts.of_node(5) for number in (1, 2, 3, 4)] == [False, True, True, False]
    again = LocalWriteTokens.from_chunk(parts.chunk())
    assert again.of_node(5) == parts.of_node(5) and token(4) in again.of_node(6)
    again.add(5, 78, with_local_writes(0, token(5), b"c"))
    assert [token(number) in again.of_node(5) for number in (2, 3, 5)] == [False, False, True]
    assert token(2) in parts.of_node(5)


@pytest.mark.parametrize("chunk", [b"", b"\x01", b"\x92\x01\x90", b"\x92\xa9own parts\x01"])
def test_what_is_no_snapshot_is_refused(chunk: bytes) -> None:
    with pytest.raises(ProtocolError):
        LocalWriteTokens.from_chunk(chunk)
