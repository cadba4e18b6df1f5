"""Wrong types and values given to the cluster's calls: a clear error, in this process and over the network, and the node goes on."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

import exdbsql as exdb
from exdbsql.client.remote_session import connect_remote
from exdbsql.common.address import Address
from exdbsql.server.service import SqlService

from ..real_nodes import Nodes, nodes

Call = Callable[[Any], object]


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    with nodes(tmp_path_factory.mktemp("nodes")) as made:
        yield made


@pytest.fixture(params=["embedded", "remote"])
def con(request: pytest.FixtureRequest, made: Nodes) -> Iterator[exdb.Connection]:
    if request.param == "embedded":
        with made.connect(0) as con:
            yield con
        return
    service = SqlService(made.databases[0], Address("127.0.0.1", 0), workers=2)
    service.start()
    try:
        with exdb.Connection(connect_remote(f"exdb://{service.address}/")) as con:
            yield con
    finally:
        service.stop()


def set_window(con: exdb.Connection, window: Any) -> None:
    con.window = window


WRONG: dict[str, tuple[Call, str]] = {
    "rank text": (lambda con: con.set_rank(1, "1"), "rank: expected an int, got str '1'"),
    "rank float": (lambda con: con.set_rank(1, 1.5), "rank: expected an int, got float 1.5"),
    "rank None": (lambda con: con.set_rank(1, None), "rank: expected an int, got NoneType None"),
    "rank bool": (lambda con: con.set_rank(1, True), "rank: expected an int, got bool True"),
    "rank below 0": (lambda con: con.set_rank(1, -1), "rank: -1 is out of range"),
    "rank of a text": (lambda con: con.set_rank("one", 1), "node_id: expected an int, got str 'one'"),
    "remove float": (lambda con: con.remove_node(1.0), "node_id: expected an int, got float 1.0"),
    "remove below 0": (lambda con: con.remove_node(-1), "node_id: -1 is out of range"),
    "status of a number": (lambda con: con.transaction_status(3), "transaction_id: expected a str, got int 3"),
    "window None": (lambda con: set_window(con, None), "window: expected a ClusterWindow, got NoneType None"),
    "window tuple": (lambda con: set_window(con, (0, 1, 1)), "window: expected a ClusterWindow, got tuple"),
    "tables text": (lambda con: con.scatter("x"), "tables: expected a list, got str 'x'"),
    "tables number": (lambda con: con.gather(1), "tables: expected a list, got int 1"),
    "tables of lists": (lambda con: con.scatter([["x"]]), r"tables: expected a str, got list \['x'\]"),
    "tables of None": (lambda con: con.gather([None]), "tables: expected a str, got NoneType None"),
    "nodes number": (lambda con: con.scatter(["x"], 1), "nodes: expected a list, got int 1"),
    "nodes text": (lambda con: con.gather(["x"], "1"), "nodes: expected a list, got str '1'"),
    "nodes of texts": (lambda con: con.scatter(["x"], ["1"]), "nodes: expected an int, got str '1'"),
    "nodes of floats": (lambda con: con.gather(["x"], [1.0]), "nodes: expected an int, got float 1.0"),
    "nodes below 0": (lambda con: con.scatter(["x"], [-1]), "nodes: -1 is out of range"),
}


@pytest.mark.sampled
@pytest.mark.parametrize("what", WRONG)
def test_a_wrong_argument_is_named(made: Nodes, con: exdb.Connection, what: str) -> None:
    call, message = WRONG[what]
    with pytest.raises(exdb.InvalidParameterError, match=message):
        call(con)
    assert con.active_nodes() == made.connect(1).active_nodes(), "both nodes go on"


def test_what_may_be_iterated_is_a_list(con: exdb.Connection) -> None:
    assert con.scatter(iter(["x"]), range(1, 2)).travelled == {}  # type: ignore[arg-type]
    assert con.gather(("x",), {1}).travelled == {}  # type: ignore[arg-type]


def test_writes_go_on_after_all_that(made: Nodes) -> None:
    for node_id in (0, 1):
        made.connect(node_id).execute("INSERT INTO t VALUES (?, 'still here')", (node_id,))
    assert made.errors == {}
