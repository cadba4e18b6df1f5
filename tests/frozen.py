"""Opens the samples of data that the releases have written. compatibility/samples/record.py records them."""

import json
import re
import tarfile
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import pytest

import forked
import loopback
from exdbsql.daemon import certificates, deployment
from local_cluster import EXDBSQL, DeployedCluster, LocalCluster

FOLDER = Path(__file__).with_name("compatibility") / "samples"
SUFFIX = ".tar.xz"
MANIFEST = "sample.json"
SLOT_CHANGES = """SELECT lsn::text, data
    FROM pg_logical_slot_{}_changes('events', NULL, NULL, 'format-version', '2', 'add-tables', 'public.event')"""
CASES = {}
"""The samples that the imported tests declare, by name."""


class Attempt(str):
    """A statement that a release may refuse."""


@dataclass(frozen=True)
class Sample:
    name: str

    @property
    def path(self):
        return FOLDER / (self.name + SUFFIX)

    @cached_property
    def expected(self):
        """What the release has answered."""
        with tarfile.open(self.path) as archive:
            return json.load(archive.extractfile(MANIFEST))

    def unpack(self, folder):
        with tarfile.open(self.path) as archive:
            archive.extractall(folder)

    @contextmanager
    def nodes(self, folder):
        """Yield the nodes, which have free ports and valid certificates, and need no password. None is started yet."""
        self.unpack(folder)
        ports, moved = iter(loopback.free_ports(2 * len(self.expected["nodes"]))), {}

        def move(address):
            if address[0] not in moved:
                moved[address[0]] = f"127.0.0.1:{next(ports)}"
            return moved[address[0]]

        for path in (folder / name for name in self.expected["nodes"]):
            text = re.sub(r"127\.0\.0\.1:\d+", move, path.read_text(encoding="utf-8"))
            path.write_text(re.sub("(?m)^admin_password_file.*", "", text), encoding="utf-8")
        is_deployed = (folder / deployment.MANIFEST).exists()
        if is_deployed:
            _issue_certificates(folder)
        with (DeployedNodes if is_deployed else Nodes)(folder, popen=forked.Popen).killed_at_end() as nodes:
            yield nodes


def samples(kind):
    return [Sample(f"{kind}/{path.name.removesuffix(SUFFIX)}") for path in sorted((FOLDER / kind).glob(f"*{SUFFIX}"))]


def add_event(connection, key, *expectations):
    """Write a row into a standalone or cluster sample, and add it to each set of expected answers."""
    connection.execute("INSERT INTO event VALUES (?, 'new')", [key])
    for expected in expectations:
        expected["SELECT * FROM event"] = sorted([*expected["SELECT * FROM event"], repr((key, "new"))])


def _issue_certificates(folder):
    authority = certificates.Authority.create()
    (folder / "ca.key").write_text(authority.key, encoding="utf-8")
    for path in folder.rglob("ca.crt"):
        path.write_text(authority.certificate, encoding="utf-8")
    deployment.renew(folder, None, (), days=365)


class Nodes(LocalCluster):
    """The nodes of a sample, with the current code."""

    def command(self, node):
        return [EXDBSQL, "serve", "-c", str(self._file(node, "toml"))]

    def start_together(self, *nodes):
        for node in nodes:
            self.start(node)
        for node in nodes:
            self.wait_ready(node)

    def connect_consistent(self, node):
        """A connection that sees all earlier commits."""
        connection = self.connect(node)
        connection.execute("SET read_consistency = linearizable")
        return connection

    def activate(self):
        """Activate the newest feature level, which DDL needs. It fails until node 0 has heard from all members."""
        with self.connect(0) as connection:
            self.wait_for(0, lambda: connection.execute("ALTER CLUSTER UPGRADE WITHHOLD TABLES"))

    def kill_all(self):
        for node in list(self.processes):
            self.kill(node)

    @contextmanager
    def killed_at_end(self):
        try:
            yield self
        finally:
            self.kill_all()


class DeployedNodes(DeployedCluster, Nodes):
    pass


class Case:
    """A sample that one test declares, at the top level of its module."""

    def __init__(self, name, version, *source):
        self.sample, self.version, self.source = Sample(f"case/{name}-{version}"), version, json.dumps(source)
        assert CASES.setdefault(self.sample.name, self).source == self.source, "two samples have one name"

    @property
    def expected(self):
        assert self.sample.expected["source"] == self.source, f"delete {self.sample.path}, and record it again"
        return self.sample.expected


class Program(Case):
    """A program that a release has run, after `import sys, exdbsql`. Its first argument is a path for its files.

    `make_input` gives the value that the program reads as JSON. Only the recorder calls it, so that value may grow.
    """

    def __init__(self, name, version, code, *arguments, make_input=None):
        super().__init__(name, version, code, arguments)
        self.code, self.arguments, self.make_input = code, arguments, make_input

    @property
    def output(self):
        return self.expected["output"]

    def unpack(self, folder):
        """Return the path that holds the program's files."""
        assert self.expected
        self.sample.unpack(folder)
        return folder / "data"


_WRITE_DIRECTORY = """
import json, os, pathlib
statements, queries, end = json.loads(sys.argv[2])
connection = exdbsql.connect(sys.argv[1])
connection.autocommit = True
for statement in statements:
    connection.execute(statement)
print(json.dumps([repr(connection.execute(query).fetchall()) for query in queries]), flush=True)
if end == "kill":
    os._exit(0)
connection.close()
if end == "checkpoint":
    try:
        from exdbsql.engine.durability.storage import Storage
    except ImportError:
        from exdbsql.engine.storage import Storage
    storage = Storage.open(pathlib.Path(sys.argv[1]))
    storage.write_checkpoint()
    storage.close()
"""


class Directory(Program):
    """A standalone database in which a release has run the statements, and answered the queries.

    `end` is "log" for a clean close, "checkpoint" for one with a checkpoint, or "kill".
    """

    def __init__(self, name, version, statements, queries=(), end="log"):
        super().__init__(f"{name}-{end}", version, _WRITE_DIRECTORY, json.dumps([statements, queries, end]))

    @property
    def answers(self):
        """The `repr` of each query's rows."""
        return json.loads(self.output)


def log_and_checkpoint(*arguments):
    """Parametrize a test with `stored`: a `Directory` whose content is in its log, and one with a checkpoint."""
    ends = ["log", "checkpoint"]
    return pytest.mark.parametrize("stored", [Directory(*arguments, end=end) for end in ends], ids=ends)


class ClusterScript(Case):
    """Three nodes of a release, which were killed after node 0 had run the statements and answered the queries.

    `origin` is another release for node 0.
    """

    def __init__(self, name, version, schema, statements, queries=(), origin=None):
        super().__init__(name, version, schema, statements, queries, *filter(None, [origin]))
        self.origin = origin or version
        self.schema, self.statements, self.queries = schema, statements, queries

    @contextmanager
    def running(self, folder):
        """Yield the nodes, which are ready with the current code."""
        assert self.expected
        with self.sample.nodes(folder) as nodes:
            nodes.start_together(*nodes.nodes)
            yield nodes
