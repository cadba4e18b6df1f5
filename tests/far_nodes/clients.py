"""The process with the clients of one node. Each client is a thread, and prints its events as lines of JSON.

A line on standard input sets the schema and the mode: "write", "read" for no writes to the contended tables, or "drain"
for only the queue's workers. The process ends with its input, or at the first error that no fault explains.
"""

import json
import logging
import os
import sys
import threading
import time
import traceback
from contextlib import contextmanager
from dataclasses import asdict
from functools import partial
from itertools import count
from random import Random

import psycopg

from . import shop_client, workloads
from .history import REFUSED, UNKNOWN, Event

PAUSE_S = 0.15
FAULT_ERRORS = psycopg.OperationalError, psycopg.errors.ReadOnlySqlTransaction
REFUSALS = "40001", "40P01", "23503", "23505", "55P03"
"""After these errors, a transaction has certainly not committed."""
WRITE, SERVE = {"write"}, {"write", "read"}
INCREMENTS = [workloads.read_modify_write, workloads.increment_in_pipeline, workloads.increment_with_autocommit]
CLIENTS = {
    "reader": (SERVE, [workloads.read_any_counter]),
    "reader on the next node": (SERVE, [partial(workloads.read_after_commit, 1)]),
    "reader on the previous node": (SERVE, [partial(workloads.read_after_commit, 2)]),
    "visitor": (SERVE, [partial(shop_client.request, shop_client.PAGES)]),
    "customer": (WRITE, [partial(shop_client.request, shop_client.CHANGES)]),
    "first teller": (WRITE, INCREMENTS),
    "second teller": (WRITE, INCREMENTS),
    "guard": (WRITE, [workloads.write_under_lock]),
    "claimant": (WRITE, [workloads.claim_key]),
    "relative": (WRITE, [workloads.add_child, workloads.delete_parent]),
    "producer": (WRITE, [workloads.enqueue]),
    "first worker": ({"write", "drain"}, [workloads.do_job]),
    "second worker": ({"write", "drain"}, [workloads.do_job]),
}
"""The modes in which each client runs, and its workloads."""
_printing = threading.Lock()


class Client:
    """`options` are libpq's, and `origin` is the time at which the run began."""

    def __init__(self, name, *, node, ports, seed, options, origin):
        self.name, self.node, self.random = f"{name} of node {node}", node, Random(f"{seed} {node} {name}")
        self._ports, self._options, self._origin = ports, options, origin
        self._connections, self._serials = {}, count()
        self.schema, self._search_paths = "", {}

    def connection(self, node=None):
        port = self._ports[self.node if node is None else node]
        if port not in self._connections:
            url = f"postgresql://exdb@127.0.0.1:{port}/exdb?connect_timeout=10"
            self._connections[port] = psycopg.connect(url, options=self._options)
            self._search_paths[port] = ""
        if self._search_paths[port] != self.schema:
            self._connections[port].execute(f"SET search_path = {self.schema}")
            self._connections[port].commit()
            self._search_paths[port] = self.schema
        return self._connections[port]

    def new_token(self):
        return f"{self.name}, {next(self._serials)}"

    def elapsed_s(self):
        return time.monotonic() - self._origin

    def think(self):
        """Keep a transaction open, at times for so long that it outlasts its locks in a fault."""
        time.sleep(self.random.uniform(1, 5) if self.random.random() < 0.01 else self.random.uniform(0, 0.05))

    @contextmanager
    def event(self, kind, node=None, expected=(), **details):
        """Record the operation in the block. An `expected` error rolls it back, and is not raised."""
        event = Event(kind, self.node if node is None else node, time.monotonic(), client=self.name, **details)
        try:
            yield event
        except psycopg.Error as error:
            event.outcome, event.error = (
                REFUSED if error.sqlstate in REFUSALS else UNKNOWN,
                error.sqlstate or "connection",
            )
            if not isinstance(error, expected):
                raise
        finally:
            event.ended = time.monotonic()
            with _printing:
                print(json.dumps(asdict(event)), flush=True)
        if event.error:
            self.connection().rollback()

    def run(self, workload, schema):
        self.schema = schema
        try:
            workload(self)
        except FAULT_ERRORS:
            while self._connections:
                self._connections.popitem()[1].close()


def main():
    settings = json.loads(sys.argv[1])
    shop_client.set_up(settings["ports"][settings["node"]], settings["options"])
    logging.getLogger("psycopg").setLevel(logging.ERROR)  # It warns of each pipeline that a fault breaks.
    schema, mode, stop = "", "", threading.Event()

    def repeat(client, modes, choices):
        while not stop.wait(client.random.uniform(0, 2 * PAUSE_S)):
            if mode in modes:
                client.run(client.random.choice(choices), schema)

    def fail(failure):
        traceback.print_exception(failure.exc_value)
        os._exit(1)

    threading.excepthook = fail
    threads = [
        threading.Thread(target=repeat, args=(Client(name, **settings), *work)) for name, work in CLIENTS.items()
    ]
    for thread in threads:
        thread.start()
    for line in sys.stdin:
        schema, mode = line.split()
    stop.set()
    for thread in threads:
        thread.join()


if __name__ == "__main__":
    main()
