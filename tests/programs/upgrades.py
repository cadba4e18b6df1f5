"""The latest release writes a folder with a program, and this version must serve the same rows from it.

The release is its own reference, because its results may have been wrong. PostgreSQL follows the statements that the
release accepts, only to tell the generator the definitions. The first step says how the release runs and ends.
"""

import json
import subprocess
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path

import released

import forked
from exdbsql.daemon.local_cluster import NodeError

from . import release_client
from .generator import Generator
from .servers import ROLES, Nodes
from .sessions import DATA, Failure, Session

WRITERS = [f"\\release {mode} {end}" for end in ("killed", "closed") for mode in ("embedded", "served")]
CONFIGURATION = """[database]
name = "exdb"
schema = "schema.sql"
is_disk = true
state_dir = "state0"
[sql]
listen = "{}"
"""
TABLES = "SELECT oid::regclass::text FROM pg_class WHERE oid >= 16384 AND relkind = 'r' AND relpersistence <> 't'"


class Writer:
    """The release, which has the folder of `nodes` open."""

    def __init__(self, nodes, mode):
        self._nodes, target = nodes, str(nodes.folder / "state0")
        if mode == "served":
            nodes.use(released.LATEST_COMMIT)
            nodes.start(0)
            nodes.wait_ready(0)
            target = f"exdb://{nodes.address(0)}/"
        command = [*released.python(Path(release_client.__file__).read_text()), target]
        self._client = forked.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, statement):
        print(json.dumps(statement), file=self._client.stdin, flush=True)
        return json.loads(self._client.stdout.readline())

    def close(self, end="killed"):
        with self._client:
            if end == "killed":
                self._client.kill()
        if self._nodes.processes:
            (self._nodes.kill if end == "killed" else self._nodes.terminate)(0)


class Upgrade:
    """Has the interface of `Comparison`. `commit` replaces this version as the reader."""

    def __init__(self, postgresql, commit=None):
        self._postgresql, self._commit = postgresql, commit
        self.counts = Counter()

    def generate(self, seed, length):
        steps = Generator(seed).steps(length, lambda: self._reference)
        return self._run(WRITERS[seed % len(WRITERS)], steps, self.counts)

    def replay(self, steps):
        return self._run(steps[0], steps[1:], Counter()) if steps and steps[0] in WRITERS else (steps, None)

    def close(self):
        """Nothing outlives a program."""

    def _run(self, heading, steps, counts):
        _, mode, end = heading.split()
        done = [heading]
        self._postgresql.empty()
        with ExitStack() as stack:
            self._reference = stack.enter_context(closing(Session(self._postgresql.url(0))))
            nodes = stack.enter_context(closing(Nodes.configure(["auto"])))
            path = nodes.folder / "node0.toml"
            current = path.read_text()
            path.write_text(CONFIGURATION.format(nodes.address(0)))
            writer = stack.enter_context(closing(Writer(nodes, mode)))
            for role in ROLES:
                writer.run(f"CREATE ROLE {role}")
            for step in steps:
                if not step.startswith(("\\", "SELECT")) and DATA not in step:
                    done.append(step)
                    counts["statements"] += 1
                    counts["succeeded"] += self._write(writer, step)
            expected = self._read(writer)
            counts["tables"] += len(expected)
            counts["rows"] += sum(len(rows) for _, rows in expected.values())
            writer.close(end)
            path.write_text(current)
            try:
                self._open(nodes, expected)
            except Failure as failure:
                return done, failure
        return done, None

    def _write(self, writer, step):
        """Run a step, and keep the two transactions in the same state. Returns whether the release accepted it."""
        sqlstate, _ = writer.run(step)
        if not sqlstate:
            self._reference.run(step)
        elif step == "COMMIT":
            self._reference.run("ROLLBACK")
        elif writer.run("SELECT 1")[0]:
            self._reference.run("SELECT 1 / 0")
        return not sqlstate

    def _read(self, writer):
        for statement in ("ROLLBACK", "RESET ROLE", "SET TimeZone = 'UTC'"):
            writer.run(statement)
            self._reference.run(statement)
        queries = [f"SELECT * FROM {name.decode()}" for (name,) in self._reference.require(TABLES)]
        return {query: answer for query in queries if not (answer := writer.run(query))[0]}

    def _open(self, nodes, expected):
        """The second start reads what the first has written."""
        (nodes.folder / "node0.log").write_text("")
        nodes.use(self._commit)
        for _ in range(2):
            nodes.start(0)
            try:
                nodes.wait_ready(0)
            except NodeError as error:
                raise Failure("the folder does not open", str(error)) from error
            with nodes.connect(0) as connection:
                for query, rows in expected.items():
                    if (actual := release_client.answer(connection, query)) != rows:
                        raise Failure("other rows", f"{query}\nrelease: {rows!s:.1000}\nnow:     {actual!s:.1000}")
            nodes.check()
            nodes.terminate(0)
