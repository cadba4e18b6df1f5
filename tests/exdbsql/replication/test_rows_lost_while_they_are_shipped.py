"""A node loses rows in the middle of an exchange, as one does that was away while a table was altered, and whose rows could not follow.

It has told what it has, so what comes does not make up for what it has lost. If it took that for everything, nobody would ever ship it the rest.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Any
from unittest.mock import patch

import pytest

from exdbsql.cluster.exchange import operations
from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.information import ExchangeReport
from exdbsql.cluster.transport.wire import Frame
from exdbsql.engine.database import Database
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.replication.distributed_tables import EngineTables
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import ClusterError, Error
from tests.row_writes import writing

SCHEMA = Dictionary().with_all(parse_ddl("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY)"))


class Node:
    """A database and its exchange desk; what it sends waits in the post that both share."""

    def __init__(self, node_id: int, post: deque[tuple[int, int, Frame]]) -> None:
        self.node_id = node_id
        self.engine = Database(SCHEMA, node_id=node_id, debug=True)
        self.coordinator = ExchangeCoordinator(node_id, 1, EngineTables(self.engine.exchange), self)
        self.results: list[object] = []
        self._post = post

    def put(self, *keys: int) -> None:
        transaction = self.engine.begin()
        for key in keys:
            writing(transaction).insert(self.engine.tables["t"], (key,))
        transaction.commit()

    def lose_all(self) -> None:
        store = self.engine.tables["t"]
        self.engine.publish([(store, dict.fromkeys(store.rows_at()))], self.engine.head[1], ())
        store.distributed = Dots()

    @property
    def keys(self) -> list[Any]:
        return sorted(self.engine.tables["t"].rows_at())

    # the line of its desk

    def send_bulk(self, node_id: int, frame: Frame) -> bool:
        self._post.append((self.node_id, node_id, frame))
        return True

    def is_congested(self, node_id: int, operation: str) -> bool:
        return False

    def run_tasks(self) -> None:
        pass

    def connected(self) -> list[int]:
        return [1 - self.node_id]

    def members(self) -> frozenset[int]:
        return frozenset({0, 1})

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None:
        done(commit)
        self._post.append((self.node_id, 1 - self.node_id, [operation, commit]))

    def finish(self, failure: Error) -> None:
        raise failure


@contextmanager
def not_missed() -> Iterator[None]:
    """Without the rule."""
    with patch.object(operations, "_check_complete"):
        yield


@pytest.mark.parametrize("kind", ["scatter", "gather"])
@pytest.mark.parametrize("is_broken", [False, True])
def test_what_is_shipped_to_a_node_that_loses_rows_is_not_taken_for_everything(kind: str, is_broken: bool) -> None:
    post: deque[tuple[int, int, Frame]] = deque()
    nodes = [Node(0, post), Node(1, post)]
    source, target = nodes
    asked = source if kind == "scatter" else target

    def run(loses_after: int | None) -> object:
        results: list[ExchangeReport | Exception] = []
        getattr(asked.coordinator, kind)(None, "connected", results.append)
        delivered = 0
        while post:
            sender, receiver, frame = post.popleft()
            if type(frame[0]) is str:
                nodes[receiver].coordinator.verdict(frame[0], frame[1])
            else:
                nodes[receiver].coordinator.received(sender, frame)
            delivered += 1
            if delivered == loses_after:
                target.lose_all()
        (result,) = results
        return result

    source.put(1, 2, 3)
    assert isinstance(run(None), ExchangeReport) and target.keys == [1, 2, 3]
    source.put(4)
    with not_missed() if is_broken else nullcontext():
        # Of a scatter the target has told its vectors then, of a gather it has asked with them.
        result = run(loses_after=1)
    assert isinstance(result, ExchangeReport if is_broken else ClusterError)
    assert is_broken or (isinstance(result, ClusterError) and result.retryable and target.keys == [])
    assert isinstance(run(None), ExchangeReport)
    assert target.keys == ([4] if is_broken else [1, 2, 3, 4])
