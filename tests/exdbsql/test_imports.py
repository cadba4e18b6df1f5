"""A client of a server loads no engine, and the lazily imported names are those that type checkers see."""

import ast
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

import exdbsql
from exdbsql.schema.versioning.outside_data import icu_libraries
from exdbsql.schema.versioning.version import PACKAGE_VERSION

REPORT = """
import atexit, sys
atexit.register(lambda: print([name for name in sys.modules if name.startswith(("exdbsql.engine", "sqlglot"))]))
"""
VALUES = (
    """SELECT ARRAY[1], '{"a": 1}'::jsonb, interval '1 day', 1.5, '::1'::inet, ROW(1, 'a'), 'infinity'::date, now()"""
)
CLIENT = """
import asyncio, exdbsql
async def main():
    async with await exdbsql.connect_async(URL) as con:
        await con.execute("SELECT 1")
asyncio.run(main())
with exdbsql.connect(URL) as con:
    con.execute("CREATE TABLE u (a int)")
    con.executemany("INSERT INTO u VALUES (?)", [(1,), (2,)])
    print(con.execute(VALUES).fetchone()[:-1])
    try:
        con.execute("SELECT 1 / 0")
    except exdbsql.DataError:
        con.rollback()
"""
EMBEDDED = """
import exdbsql
for target in (None, FOLDER):
    with exdbsql.connect(target) as con:
        for text in ("CREATE TABLE t (a int PRIMARY KEY)", "INSERT INTO t VALUES (1)", "SELECT a FROM t"):
            con.execute(text)
print(*sys.modules, sep="\\n")
"""
NOT_EMBEDDED = (
    *("regex", "exdbsql.schema.plpgsql"),
    *("sqlglot", "pydantic", "cryptography", "numpy", "asyncio", "ssl", "importlib.metadata"),
    *("exdbsql.cluster.host.node", "exdbsql.cluster.core.raft", "exdbsql.client", "exdbsql.pgwire", "exdbsql.server"),
)
IN_MEMORY = EMBEDDED.replace("(None, FOLDER)", "[None]")
NOT_IN_MEMORY = (
    *("exdbsql.engine.upgrade", "exdbsql.engine.durability.storage", "exdbsql.engine.log.wal"),
    *("exdbsql.cluster.core.messages", "exdbsql.cluster.transport.handshake"),
)
MOST_MODULES_IN_MEMORY = 1390
"""Each module adds about 0.03 % to the CPU time of the first connection (benchmarks/startup.py)."""
WITHOUT_DESCRIPTORS = """
import exdbsql, resource
con = exdbsql.connect()
loaded = set(sys.modules)
resource.setrlimit(resource.RLIMIT_NOFILE, (3, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
for text in (
    *("CREATE TABLE t (a int PRIMARY KEY, b text DEFAULT 'b')", "INSERT INTO t VALUES (1)", "SHOW TABLES"),
    *("ALTER TABLE t ADD c int DEFAULT 2", "CREATE INDEX ON t (lower(b))", "EXPLAIN SELECT * FROM t"),
):
    con.execute(text)
    con.commit()
print(con.execute("SELECT * FROM t").fetchall())
con.close()
print(set(sys.modules) - loaded)
"""
COMMAND = "from exdbsql.shell.cli import main\nmain({!r})"


def output_of(program):
    done = subprocess.run([sys.executable, "-c", REPORT + program], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def test_remote_connections_load_no_engine(service, database):
    program = f"URL, VALUES = 'exdb://{service.address}/', {VALUES!r}\n{CLIENT}"
    with database.connect() as con:
        assert output_of(program) == [str(con.execute(VALUES).fetchone()[:-1]), "[]"]


def test_a_remote_shell_loads_no_engine(service):
    arguments = ["shell", str(service.address), "--format", "csv", "-c", "SELECT 1 AS a"]
    assert output_of(COMMAND.format(arguments)) == ["a", "1", "[]"]


@pytest.mark.sampled
def test_an_embedded_database_loads_no_node_and_no_server(tmp_path):
    loaded = output_of(f"FOLDER = {str(tmp_path)!r}\n{EMBEDDED}")
    assert "exdbsql.engine.database" in loaded
    assert [name for name in loaded if name.startswith(NOT_EMBEDDED)] == []


def test_a_database_in_memory_loads_no_recovery_and_no_consensus():
    loaded = [name for name in output_of(IN_MEMORY) if name.startswith("exdbsql")]
    assert "exdbsql.engine.database" in loaded
    assert [name for name in loaded if name.startswith(NOT_IN_MEMORY)] == []
    assert len(loaded) <= MOST_MODULES_IN_MEMORY


def test_the_first_statements_import_nothing_and_need_no_descriptor():
    assert output_of(WITHOUT_DESCRIPTORS)[:2] == ["[(1, 'b', 2)]", "set()"]


@pytest.mark.sampled
@pytest.mark.parametrize("entry", ["exdbsql.api", "exdbsql.daemon.serve"])
def test_nodes_and_servers_load_recovery_and_consensus_before_they_start(entry):
    loaded = output_of(f"import {entry}\nprint(*sys.modules, sep='\\n')")
    assert set(NOT_IN_MEMORY) <= set(loaded)


@pytest.mark.sampled
@pytest.mark.parametrize("enabled", [True, False])
def test_loading_restores_the_garbage_collector(enabled):
    program = f"import gc, exdbsql\n{enabled} or gc.disable()\nexdbsql.connect()\nprint(gc.isenabled())"
    assert output_of(program)[0] == str(enabled)


@pytest.mark.sampled
def test_loading_keeps_the_frozen_objects_of_the_program():
    program = (
        "import gc, exdbsql\nown = []\ngc.freeze()\nexdbsql.connect()\nprint(id(own) in map(id, gc.get_objects()))"
    )
    assert output_of(program)[0] == "False"


def test_the_version_is_that_of_the_project():
    text = (Path(__file__).parents[2] / "pyproject.toml").read_text(encoding="utf-8")
    assert tomllib.loads(text)["project"]["version"] == PACKAGE_VERSION


def test_the_version_loads_no_engine():
    assert output_of(COMMAND.format(["--version"]))[1:] == ["[]"]


def test_the_documented_modules_need_no_import_of_their_own():
    program = "import exdbsql\nprint(exdbsql.schema.errors.Error, exdbsql.cluster.parameters.ClusterWindow.__name__)"
    assert output_of(program) == ["<class 'exdbsql.schema.errors.Error'> ClusterWindow", "[]"]


def test_public_names_are_those_that_type_checkers_see():
    tree = ast.parse(Path(exdbsql.__file__).read_text(encoding="utf-8"))
    block = next(node for node in tree.body if isinstance(node, ast.If))
    declared = {}
    exec(compile(ast.Module(block.body, []), "declarations", "exec"), {}, declared)  # noqa: S102 - the package's own imports
    assert declared == {name: getattr(exdbsql, name) for name in exdbsql.__all__}
    assert set(exdbsql.__all__) <= set(dir(exdbsql))
    with pytest.raises(AttributeError, match="no attribute 'conect'"):
        exdbsql.conect()


SHORTAGE = """
import ctypes.util, exdbsql, resource
con = exdbsql.connect()
con.autocommit = True
con.execute("CREATE TABLE t AS SELECT 'cats' AS word, now() AS at")
limits = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (3 + free, limits[1]))
try:
    con.execute(text)
except exdbsql.OperationalError as error:
    print(error.sqlstate)
resource.setrlimit(resource.RLIMIT_NOFILE, limits)
con.execute(text)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "free"),
    [
        ("SELECT now() AT TIME ZONE 'Asia/Kathmandu'", 0),
        ("SET TIME ZONE 'Europe/Paris'", 0),
        ("TABLE pg_timezone_names", 0),
        ("CREATE INDEX ON t ((at AT TIME ZONE 'Europe/Paris'))", 0),
        ("CREATE INDEX ON t USING gin (to_tsvector('english', word))", 0),
        ("COPY t TO '/dev/null'", 0),
        pytest.param(
            """SELECT 'a' < 'B' COLLATE "en-x-icu" """,
            4,
            marks=pytest.mark.skipif(not icu_libraries(), reason="ICU is not installed"),
        ),
    ],
)
def test_a_statement_that_needs_a_descriptor_names_the_shortage_and_works_later(text, free):
    assert output_of(f"text, free = {text!r}, {free}{SHORTAGE}")[0] == "53000"


def test_large_contents_that_are_freed_at_the_exit_print_no_error():
    program = "from exdbsql.schema.memory.lazy_free import *; kept = LazyFree(dict.fromkeys(range(LARGE)))"
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, check=True).stderr == b""
