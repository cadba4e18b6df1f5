"""Fails each kind of file call on each kind of file: ``call_sweep.py FOLDER PATTERN...``.

A case has a name such as "leader running sync manifest always". A run without a fault finds the calls that occur.
"once" fails the middle one of these with EIO, and "always" fails them all. In each case:

1. A start or a statement fails only with a proper error.
2. A node whose statement keeps failing is not ready.
3. After the fault, the node becomes ready and works, unless it has stopped.
4. After a kill, the node starts and has every acknowledged commit.
"""

import faulthandler
import gc
import itertools
import json
import logging
import os
import shutil
import sys
import traceback
from collections import Counter
from contextlib import closing
from fnmatch import fnmatch
from functools import cache
from importlib import import_module
from pathlib import Path
from threading import Thread
from time import sleep

import failing_calls

import exdbsql
from exdbsql.engine.disk import damage, rebuild, ticker
from exdbsql.engine.disk.scrub import Scrub
from exdbsql.engine.durability import checkpoint_schedules
from exdbsql.engine.history import recorder
from exdbsql.engine.log import wal
from exdbsql.engine.mvcc import staged_batch
from exdbsql.engine.placement import settings
from exdbsql.monitoring.status import database_status
from exdbsql.schema.files import bad_sectors
from tests.exdbsql.real_nodes import Nodes
from waiting import eventually

SETUPS = ("standalone running", "standalone starting", "leader running", "follower starting")
"""A sick leader hands over, so its cases also cover a running follower."""
SCHEMA = """
CREATE TABLE in_memory (id integer PRIMARY KEY, body text) WITH (storage = memory);
CREATE TABLE on_disk (id integer PRIMARY KEY, body text) WITH (storage = disk);
CREATE LOCAL TABLE own (id integer PRIMARY KEY, body text, n serial) WITH (storage = disk);
"""
TABLES = ("in_memory", "on_disk", "own")
SPILLING = (
    "SELECT count(m) FROM (SELECT repeat(md5(g::text), 9) m FROM generate_series(1, 200) g ORDER BY 1 OFFSET 1) s"
)


def warm_up():
    """Do once what each child would repeat. RocksDB stays unused, because its threads do not survive a fork."""
    exdbsql.load_dictionary = cache(exdbsql.load_dictionary)
    exdbsql.load_dictionary(SCHEMA)
    with closing(exdbsql.connect()) as con:
        for statement in "CREATE TABLE t (id serial PRIMARY KEY)", f"INSERT INTO t {SPILLING}":
            con.execute(statement)


def shorten_waits():
    settings.DEFAULT = settings.StorageSettings(cache=4 << 20, spill=20_000)
    ticker.TICK_S = bad_sectors.RETRY_S = bad_sectors.CONFIRMATION_S = 0.1
    damage.FAILURE_S, wal.REFUSED_WRITE_S = 1.5, 0.3  # RocksDB pauses for a second after an error.
    rebuild.RETRY_S = checkpoint_schedules._AFTER_FAILURE_S = recorder.RETRY_S = 0.2
    staged_batch.FEW_ROWS = 0


class Run:
    """Each of `create`, `count`, `fail` and `verify` runs in a process that ends without closing anything."""

    def __init__(self, folder, role):
        self.role, self.folder, self.database = role, folder / "0", None
        self.nodes, self.receipts = Nodes(folder, (1, 1, 1), SCHEMA, is_disk=True), folder / "receipts"
        self.ids, self.is_sick = itertools.count(10_000, 1000), False

    def start(self):
        exdbsql.init_runtime(is_disk=True, cluster=self.role != "standalone")
        if self.role == "standalone":
            schema = exdbsql.load_dictionary(SCHEMA)
            self.database = exdbsql.open_database("db", schema, is_disk=True, state_dir=self.folder)
            return
        self.database = self.nodes.start(0)
        self.nodes.start(1)
        self.nodes.start(2)

    def take_role(self):
        eventually(self.is_ready)
        if self.role != "standalone":
            self.nodes.ready()
            wanted = int(self.role == "follower")
            for peer in (peers := [self.nodes.node(one)._runtime.replica for one in {0, 1, 2} - {wanted}]):
                peer.tick = lambda now, peer=peer, tick=peer.tick: (tick(now), peer.transfer_leadership(wanted))
            eventually(lambda: self.nodes.node(0).status().leader == wanted and self.is_ready())
            for peer in peers:
                del peer.tick

    def is_ready(self):
        return database_status(self.database, tables=False).ready or sleep(0.05)  # Callers poll.

    def has_stopped(self):
        return 0 in self.nodes.errors or self.database.engine.health.failure or self.database.storage._log.has_failed

    def execute(self, statement, node=0):
        with closing(self.nodes.databases.get(node, self.database).connect()) as con:
            con.autocommit = True
            con.execute("SET read_consistency = linearizable")
            con.execute(f"SET statement_timeout = {1000 if self.is_sick else 20_000}")
            cursor = con.execute(statement)
            return cursor.description and cursor.fetchall()

    def insert(self, table, count=1, node=0):
        first = next(self.ids)
        rows = f"SELECT g, repeat(md5(g::text), 9) FROM generate_series({first}, {first + count - 1}) g"
        self.execute(f"INSERT INTO {table} (id, body) {rows}", node)
        with self.receipts.open("a") as file:
            print(table, first, count, file=file)

    def scrub(self):
        disk = self.database.engine.disk
        scrub = Scrub(disk.damaged_files)
        scrub.stored = disk.scrub.stored
        list(scrub._verify_all(disk.rocks))

    def compact(self):
        """A compaction belongs in the background, because it waits for as long as flushes fail."""
        arguments = self.database.engine.disk.rocks.compact, b"\0", b"\xff"
        (thread := Thread(target=self.succeeds, args=arguments)).start()
        thread.join(1)

    def steps(self):
        yield self.execute, "SELECT max(body) FROM (SELECT body FROM on_disk UNION ALL SELECT body FROM own) s"
        yield self.execute, SPILLING
        yield self.insert, "own", 150
        yield (self.scrub,)
        yield self.execute, "CHECKPOINT"
        yield self.insert, "on_disk", 1, 1
        yield (self.compact,)
        yield from ((self.insert, table) for table in TABLES)
        if self.role != "standalone":  # This writes the membership file.
            yield from ((self.execute, f"ALTER CLUSTER NODE 2 RANK {rank}") for rank in (2, 1))
        yield (self.database.engine.history.writer.flush,)

    def succeeds(self, step, *arguments):
        try:
            step(*arguments)
        except exdbsql.Error as error:
            logging.getLogger().warning("%s has failed with %s: %s", arguments, error.sqlstate, error)
            assert error.sqlstate != "XX000"
            return False
        return True

    def work(self):
        """A node that is not ready may keep a statement waiting."""
        for step in self.steps():
            self.is_sick = bool(failing_calls.failures()) and not self.is_ready()
            eventually(lambda step=step: self.has_stopped() or self.succeeds(*step) or not self.is_ready(), "rule 2")
        self.is_sick = False

    def create(self):
        self.ids = itertools.count(0, 1000)
        self.start()
        self.take_role()
        self.execute("SELECT pg_create_logical_replication_slot('slot', 'pgoutput')")
        self.insert("on_disk", 40)
        for step, *arguments in self.steps():
            step(*arguments)
        return [name for name in list(sys.modules) if name.startswith("exdbsql.")]

    def count(self, phase):
        failing_calls.watch(self.folder)
        self.start()
        self.take_role()
        if phase == "running":
            failing_calls.watch(self.folder)
            self.work()
        return failing_calls.counts()

    def fail(self, phase, call, file, only):
        if phase == "running":
            self.start()
            self.take_role()
        with failing_calls.failing(self.folder, call, file, only):
            if phase == "starting" and not self.succeeds(self.start):
                return "refused to start"
            self.work()
        eventually(
            lambda: self.has_stopped() or (self.is_ready() and all(self.succeeds(*step) for step in self.steps())),
            "rule 3",
        )
        assert self.nodes.errors.keys() <= {0}
        assert all(isinstance(one, exdbsql.Error) and one.sqlstate != "XX000" for one in self.nodes.errors.values())
        if self.has_stopped():
            eventually(lambda: not self.is_ready())
            return "stopped"
        return "recovered" if failing_calls.failures() else "not reached"

    def verify(self):
        self.start()
        eventually(self.is_ready)
        found = {
            table: self.execute(f"SELECT id FROM {table} WHERE body = repeat(md5(id::text), 9)") for table in TABLES
        }
        for table, first, count in map(str.split, self.receipts.read_text().splitlines()):
            assert {(int(first) + n,) for n in range(int(count))} <= set(found[table]), (table, first)
        return True


def in_child(output, work, *arguments):
    """Return the result of a function, or raise ChildProcessError."""
    reader, writer = os.pipe()
    if not (child := os.fork()):
        try:
            os.dup2(os.open(output, os.O_WRONLY | os.O_APPEND | os.O_CREAT), 2)
            faulthandler.dump_traceback_later(180, exit=True)
            os.write(writer, json.dumps(work(*arguments)).encode())
        except BaseException:  # noqa: BLE001 - the parent prints it
            traceback.print_exc()
        os._exit(0)
    os.close(writer)
    with open(reader) as pipe:
        result = pipe.read()
    status = os.waitpid(child, 0)[1]
    if not result:
        raise ChildProcessError(f"status {status}\n{output.read_text()[-3000:]}")
    return json.loads(result)


def sweep(folder, role, phase, patterns):
    """Yield the name and the outcome of each case that matches a pattern."""
    live, saved = folder / "live", folder / "saved"
    run, output = Run(live, role), live / "output"
    live.mkdir(parents=True)
    for module in in_child(output, run.create):
        import_module(module)  # once, for all children
    gc.freeze()
    shutil.copytree(live, saved)
    for call, file, count in in_child(output, run.count, phase):
        for only, when in (count // 2, "once"), (None, "always"):
            name = f"{role} {phase} {call} {file} {when}"
            if any(fnmatch(name, pattern) for pattern in patterns):
                shutil.rmtree(live)
                shutil.copytree(saved, live)
                try:
                    outcome = in_child(output, run.fail, phase, call, file, only)
                    in_child(output, run.verify)
                except ChildProcessError as error:
                    print(error)
                    outcome = "FAILED"
                yield name, outcome


def main(folder, *patterns):
    warm_up()
    shorten_waits()
    outcomes = Counter()
    for role, phase in map(str.split, SETUPS):
        if any(fnmatch(f"{role} {phase}", " ".join(one.split()[:2])) for one in patterns):
            for name, outcome in sweep(Path(folder, f"{role}-{phase}"), role, phase, patterns):
                print(f"{name}: {outcome}", flush=True)
                outcomes[outcome] += 1
    print(dict(outcomes))
    return int("FAILED" in outcomes or not outcomes)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
