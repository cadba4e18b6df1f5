"""The parts with the values that DDL has computed are bounded, and belong to the replicated state."""

from exdbsql.replication.large.value_parts import KEPT_POSITIONS, Parts, new_token_prefix
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.types import codec


def test_the_memory_for_parts_is_bounded_and_part_of_the_state() -> None:
    """What a crashed origin leaves goes by distance in the log, the same on every node (R2)."""
    parts = Parts()
    data = codec.pack([1, [1], [[1]]])
    parts.add(1, b"crashed", data)
    parts.add(2, b"alive", data)
    parts.add(KEPT_POSITIONS, b"alive", data)
    copied = Parts.from_chunks(parts.chunks())
    for one in (parts, copied):
        assert len(one) == 2
        one.add(KEPT_POSITIONS + 2, b"new", data)
        assert list(one._kept) == [b"alive", b"new"]
        void = one.take(b"crashed", 1)
        assert isinstance(void, OperationalError) and void.retryable
    assert copied._bytes == parts._bytes == 3 * len(data)


def test_the_next_life_of_a_node_drops_what_it_had_under_way_when_it_crashed() -> None:
    parts = Parts()
    data = codec.pack([1, [1], [[1]]])
    former, other, now = new_token_prefix(7), new_token_prefix(8), new_token_prefix(7)
    for position, token in enumerate((former + b"1", former + b"2", other + b"1", now + b"1", now + b"2")):
        parts.add(position, token, data)
    assert list(parts._kept) == [other + b"1", now + b"1", now + b"2"]
    assert parts._bytes == 3 * len(data)
