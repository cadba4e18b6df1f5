"""Real nodes on loopback in one process: each with a listener thread and a database, started and ended one by one."""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import exdbsql as exdb
from exdbsql import api
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from loopback import free_ports
from waiting import DEADLINE_S, eventually

SCHEMA = """
CREATE TABLE t (id integer PRIMARY KEY, name text);
CREATE DISTRIBUTED TABLE x (id text PRIMARY KEY, v integer);
CREATE LOCAL TABLE l (id integer PRIMARY KEY);
"""


def free_addresses(count: int) -> list[str]:
    """Addresses on loopback that nobody uses now."""
    return [f"127.0.0.1:{port}" for port in free_ports(count)]


class Nodes:
    """Databases by node id, and their listeners.

    Attributes:
        addresses: by node id.
        errors: by node id, what `listen()` raised.
    """

    def __init__(self, folder: Path, ranks: Sequence[int], schema: str, is_disk: bool = False, **common: Any) -> None:
        self.folder = folder
        self.is_disk = is_disk
        self.ranks = list(ranks)
        self.addresses = free_addresses(len(ranks))
        self.schema = schema
        self.common = common
        self.databases: dict[int, Database] = {}
        self.listeners: dict[int, threading.Thread] = {}
        self.errors: dict[int, BaseException] = {}

    def node(self, node_id: int) -> Any:
        """A database's part in the cluster."""
        replication = self.databases[node_id].replication
        assert replication is not None
        return replication.node

    def params(self, node_id: int, **more: Any) -> exdb.ClusterParams:
        """The parameters of one node; all know the same list unless told otherwise."""
        nodes = [exdb.ClusterNodeParams(a, r) for a, r in zip(self.addresses, self.ranks, strict=True)]
        values = {"nwtype": "TCP", "nodeId": node_id, "nodes": nodes, "nwparams": {"connectInterval": 20}}
        values["founding"] = "quorum"  # Tests add listed nodes later, and "all" would delay each start.
        return exdb.ClusterParams(**(values | self.common | more))

    def start(self, node_id: int, schema: str | None = None, **more: Any) -> Database:
        """Open a node's database, and have it listen."""
        database = self.open(node_id, schema, **more)
        self.listen(node_id)
        return database

    def open(self, node_id: int, schema: str | None = None, **more: Any) -> Database:
        """Open a node's database. A test that archives starts that afterwards."""
        dictionary = exdb.load_dictionary(schema or self.schema)
        folder = self.folder / str(node_id)
        params = self.params(node_id, **more)
        database = exdb.open_database(
            f"node{node_id}", dictionary, params, is_disk=self.is_disk, state_dir=folder, without_archive="pause"
        )
        self.databases[node_id] = database
        return database

    def listen(self, node_id: int) -> None:
        """Have a node listen."""
        listener = threading.Thread(target=self._listen, args=(node_id, self.databases[node_id].connect()), daemon=True)
        self.listeners[node_id] = listener
        listener.start()

    def _listen(self, node_id: int, con: Connection) -> None:
        try:
            con.listen()
        except BaseException as error:  # noqa: BLE001 - the test looks at it
            self.errors[node_id] = error

    def crash(self, node_id: int) -> None:
        """End a node as a crash would: the others see its connections close."""
        self.databases.pop(node_id).close()
        self.listeners.pop(node_id).join(DEADLINE_S)

    def connect(self, node_id: int) -> Connection:
        """A connection with autocommit."""
        con = self.databases[node_id].connect()
        con.autocommit = True
        return con

    def ready(self, *node_ids: int) -> None:
        """Wait until these nodes, or all, are synchronised members of a quorum; all: and connected with each other.

        A cluster is there as soon as some of its nodes are a quorum: who ends one of them at once may leave another alone.
        """
        for node_id in node_ids or self.databases:
            replication = self.databases[node_id].replication
            assert replication is not None
            replication.wait_member()
        if not node_ids:
            for database in self.databases.values():
                with database.connect() as con:
                    eventually(
                        lambda con=con: self.databases.keys() <= {node.node_id for node in con.active_nodes()},
                        "every node is connected with every other",
                    )

    def on_all(self, work: Callable[[Connection], object]) -> dict[int, object]:
        """Run `work` on every node at once, each with a connection; results, or errors, by node."""
        results: dict[int, object] = {}

        def run(node_id: int) -> None:
            try:
                with self.connect(node_id) as con:
                    results[node_id] = work(con)
            except BaseException as error:  # noqa: BLE001 - the test looks at it
                results[node_id] = error

        threads = [threading.Thread(target=run, args=(node_id,), daemon=True) for node_id in self.databases]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(2 * DEADLINE_S)
        return results


@contextmanager
def nodes(
    folder: Path, ranks: Sequence[int] = (1, 1), schema: str = SCHEMA, start: bool = True, **common: Any
) -> Iterator[Nodes]:
    """Nodes that are ready, ended at the end whatever happened."""
    before = api._runtime
    api.init_runtime(is_disk=True, is_debug=True, cluster=True)
    made = Nodes(folder, ranks, schema, **common)
    try:
        if start:
            for node_id in range(len(ranks)):
                made.start(node_id)
            made.ready()
        yield made
    finally:
        for node_id in list(made.databases):
            made.crash(node_id)
        api._runtime = before
