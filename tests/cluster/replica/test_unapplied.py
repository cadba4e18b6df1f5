"""The summary of unapplied entries follows every change of the log. A command here lists the ids of its tables."""

from types import SimpleNamespace

import pytest

from exdbsql.cluster.core.entries import COMMAND, ENTRY_KINDS, NOOP, READ_MARK, Entry
from exdbsql.cluster.core.log import Log
from exdbsql.cluster.replica.lock_epochs import with_epoch
from exdbsql.cluster.replica.unapplied import MAX_ENTRIES, MAX_ENTRY_BYTES, MAX_READ_BYTES, UnappliedWrites


class Node:
    def __init__(self, *commands):
        self.log, self.applied, self.decoded = Log(), 0, []
        self.lease = SimpleNamespace(is_valid=lambda now_ms: now_ms < 100)
        self.read_index = lambda: self.log.last_index
        self._unapplied = UnappliedWrites(lambda command: self.decoded.append(command) or set(command))
        self.append(*commands)

    def append(self, *commands, kind=COMMAND):
        for command in commands:
            self.log.append(Entry(1, kind, 0, 1, 1, 0, command))

    def readable(self, now_ms=0):
        return bytes(table for table in b"abc" if self._unapplied.is_current_for(self, [table], now_ms))


def test_each_entry_is_decoded_once_and_counts_until_it_is_applied():
    node = Node(b"c", b"a", with_epoch((1, 98), b"a"))
    node.applied = 1
    assert node.readable() == b"bc"
    node.append(b"b")
    node.applied = 2
    assert node.readable() == b"c"
    node.applied = 3
    assert node.readable() == b"ac"
    assert node.readable(now_ms=100) == b""
    assert node.decoded == [b"a", b"a", b"b"]


@pytest.mark.parametrize("kind", sorted({*range(len(ENTRY_KINDS))} - {COMMAND}), ids=ENTRY_KINDS.__getitem__)
def test_other_kinds_of_entries(kind):
    node = Node()
    node.append(b"", kind=kind)
    assert node.readable() == (b"abc" if kind in (NOOP, READ_MARK) else b"")


@pytest.mark.parametrize("count", [1, 2, 3])
def test_entries_that_replace_others(count):
    node = Node(b"a", b"a")
    assert node.readable() == b"bc"
    node.log.truncate_from(1)
    node.append(b"b", *[b"a"] * (count - 1))
    assert node.readable() == (b"c" if count > 1 else b"ac")


def test_compaction_and_snapshots():
    node = Node(b"a", b"b", b"c")
    assert node.readable() == b""
    node.applied = 2
    node.log.compact_to(2)
    assert node.readable() == b"ab"
    node.log.reset(7, 1)
    node.append(b"a")
    assert node.readable() == b""
    node.applied = 7
    assert node.readable() == b"bc"


def test_a_log_that_another_thread_is_changing():
    node = Node(b"a", b"b", b"a", b"a")
    node.applied, node.read_index = 1, lambda: 3
    del node.log._entries[:1]  # the first step of `compact_to`
    assert node.readable() == b""
    node.log.base_index = 1
    assert node.readable() == b"c"
    node.read_index = lambda: 5  # read before a truncation
    assert node.readable() == b""


@pytest.mark.parametrize(
    ("size", "count"),
    [(MAX_ENTRY_BYTES + 1, 1), (MAX_ENTRY_BYTES, MAX_READ_BYTES // MAX_ENTRY_BYTES + 1), (1, MAX_ENTRIES + 1)],
)
def test_the_work_of_a_reader_is_bounded(size, count):
    node = Node(*[b"a" * size] * count)
    assert node.readable() == b""
    assert len(node.decoded) < count
