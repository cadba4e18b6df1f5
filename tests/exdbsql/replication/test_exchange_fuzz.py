"""Exchange frames that make no sense, from a node that was let in: an error of the protocol at most, and the tables stay whole."""

from collections.abc import Callable
from random import Random
from typing import Any

import msgpack
import pytest

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.exchange.participant import MANY
from exdbsql.cluster.transport.wire import Frame
from exdbsql.engine.database import Database
from exdbsql.engine.distributed.shipments import form_of
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.runtime.digests import table_digest
from exdbsql.replication.distributed_tables import EngineTables
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error, ProtocolError
from exdbsql.schema.types.codec import pack_rows


class DeadEnd:
    """A line on which everything is sent, and nobody answers."""

    def __init__(self) -> None:
        self.verdicts: list[tuple[str, bool, Callable[[object], None]]] = []

    def send_bulk(self, node_id: int, frame: Frame) -> bool:
        msgpack.packb(frame)
        return True

    def is_congested(self, node_id: int, operation: str) -> bool:
        return False

    def run_tasks(self) -> None:
        pass

    def connected(self) -> list[int]:
        return [1, 2]

    def neighbours(self) -> frozenset[int]:
        return self.members() - {0}

    def members(self) -> frozenset[int]:
        return frozenset((0, 1, 2))

    def waits_for(self) -> str:
        return ""

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None:
        self.verdicts.append((operation, commit, done))

    def finish(self, failure: Error) -> None:
        raise failure


SCHEMA = "CREATE DISTRIBUTED TABLE x (id int PRIMARY KEY, v text UNIQUE); CREATE DISTRIBUTED TABLE y (a int, b int, PRIMARY KEY (a, b))"
VALUES: tuple[Any, ...] = (
    None,
    True,
    -1,
    0,
    1,
    2,
    2**63,
    -(2**70),
    1.5,
    "x",
    "y",
    "t",
    "source",
    b"",
    b"\x91",
    [],
    [[]],
    [1, 2],
    {},
)


def node() -> tuple[Database, ExchangeCoordinator, DeadEnd]:
    engine = Database(Dictionary().with_all(parse_ddl(SCHEMA)), node_id=0)
    engine.enter_cluster(0, 5)
    line = DeadEnd()
    return engine, ExchangeCoordinator(0, 7, EngineTables(engine.exchange), line), line


def nonsense(rng: Random, names: list[str], forms: list[str]) -> Frame:
    """A frame, nearly right or not at all."""

    def value() -> Any:
        return rng.choice(VALUES)

    def rows() -> bytes:
        changes = [
            (
                rng.choice((1, (1, 2), (), "k", None, 1.5, ((1,),))),
                rng.choice((None, (1, "v"), (1, 2), (), ("z", 3, 4))),
                rng.choice((-1, 3, value())),
                rng.choice((1, 2, value())),
            )
            for _ in range(rng.randrange(4))
        ]
        try:
            return pack_rows(zip(*changes, strict=True) if by_column else changes)
        except Exception:  # noqa: BLE001  not even that can be packed
            return b"\xc1"

    def vector() -> Any:
        told = frames.vector_to_wire({3: rng.choice((2, 2**64 - 1))})
        return rng.choice((b"", told, told[:-1], rng.randbytes(16), [[3, 2]], value()))

    def form() -> Any:
        return rng.choice((*forms, "", value()))

    by_column = rng.random() < 0.5
    step = rng.randrange(0, 12)
    fields = {
        frames.SHIPMENT: [rng.choice(("x", "y", value())), vector(), rng.choice((rows(), value())), value(), form()],
        frames.SHIPPED: [rng.choice((None, "source", "target", value()))],
        frames.ASK_VECTORS: [rng.choice((["x"], ["z"], value()))],
        frames.PROGRESS: [value(), 1, value()],
        frames.WANT: [rng.choice(([["x", vector()]], value()))],
        frames.VECTORS: [rng.choice(([["x", vector()], ["y", b""]], value()))],
        frames.PREPARED: [rng.choice(([["x", 1]], value()))],
        frames.FAILED: [rng.choice((["ConflictError", "m", None, None, None, None, None, None, True], value()))],
    }.get(step, [value()])
    if by_column:
        fields.append(rng.choice((1, True)))
    if rng.random() < 0.1:
        fields = [value() for _ in range(rng.randrange(4))]
    frame = [11, step, rng.choice([*names, value()]), *fields]
    return msgpack.unpackb(msgpack.packb(_packable(frame)), strict_map_key=False)  # type: ignore[no-any-return]


def _packable(value: Any) -> Any:
    if isinstance(value, list):
        return [_packable(item) for item in value]
    return 2**60 if isinstance(value, int) and not -(2**63) <= value < 2**64 else value


@pytest.mark.parametrize("seed", range(20))
def test_nonsense_is_refused_and_changes_nothing_by_half(seed: int) -> None:
    rng = Random(seed)
    engine, coordinator, line = node()
    forms = [form_of(engine.tables[name], engine.dictionary) for name in ("x", "y")]
    results: list[object] = []
    for _ in range(300):
        if rng.random() < 0.05:
            (coordinator.scatter if rng.random() < 0.5 else coordinator.gather)(
                None, None, results.append, rng.choice((None, "source"))
            )
        names = ["1-9-1", "2-9-1", *coordinator._own]
        try:
            coordinator.received(rng.choice((1, 2)), nonsense(rng, names, forms))
        except ProtocolError:
            coordinator.peer_lost(rng.choice((1, 2)))  # the connection is closed, as the host does it
        for _, commit, done in line.verdicts:
            done(commit)
        line.verdicts.clear()
        transaction = engine.begin(read_only=True)
        try:
            assert all(table_digest(transaction, name) for name in ("x", "y"))
            assert all(len(row) == 2 for name in ("x", "y") for row in transaction.rows(engine.tables[name]))
        finally:
            transaction.rollback()
    for peer in (1, 2):
        coordinator.peer_lost(peer)
    for _ in range(3):
        for _, commit, done in line.verdicts:
            done(commit)
        line.verdicts.clear()
        coordinator.settle_orphans()
    assert (
        not coordinator._own
        and not coordinator._participant._prepared
        and not coordinator._participant._incoming
        and not engine.exchange._pending
    )


def test_a_node_that_begins_without_end_is_stopped() -> None:
    _, coordinator, _ = node()
    with pytest.raises(ProtocolError, match="too many"):
        for number in range(MANY + 1):
            coordinator.received(1, [11, frames.ASK_VECTORS, f"1-9-{number}", ["x"]])
            coordinator.received(1, [11, frames.SHIPMENT, f"1-9-{number}", "x", b"", pack_rows([]), False, ""])
    coordinator.peer_lost(1)
    assert not coordinator._participant._incoming
