"""Released and current nodes reach the same outcome where an expression has a corrected result."""

import itertools
from contextlib import ExitStack

import pytest
import released

import exdbsql

pytestmark = pytest.mark.slow

OLD, NEW = 0, 2
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with (
        released.running(tmp_path_factory.mktemp("mixed"), "CREATE TABLE mark (n int);", upgraded={1, NEW}) as cluster,
        ExitStack() as stack,
    ):
        yield [stack.enter_context(cluster.connect_consistent(node)) for node in range(3)]


def commits(connection, *statements):
    try:
        for sql in statements:
            connection.execute(sql)
    except (exdbsql.IntegrityError, exdbsql.DataError, exdbsql.NotSupportedError):
        connection.rollback()
        return False
    return True


def catch_up(nodes):
    for connection in nodes:
        connection.execute("SELECT * FROM mark")


def same_answer(nodes, query):
    catch_up(nodes)
    first, *others = [connection.execute(query).fetchall() for connection in nodes]
    assert others == [first] * len(others)
    return first


@pytest.mark.parametrize(
    ("column", "index", "values", "old_accepts"),
    [
        ("text", "UNIQUE INDEX ON {} (lower(v))", ("İ", "i"), True),
        ("text", "UNIQUE INDEX ON {} (upper(v))", ("ß", "ss"), False),
        ("text", "UNIQUE INDEX ON {} (n, upper(v) DESC)", ("ss", "ß"), False),
        ("text", "UNIQUE INDEX ON {} (n) WHERE v ILIKE 's'", ("s", "\N{LATIN SMALL LETTER LONG S}"), False),
        ("text", "UNIQUE INDEX ON {} (n) WHERE v NOT LIKE ALL (ARRAY['a%', 'b%'])", ("a", "b"), False),
        ("char(3)", "UNIQUE INDEX ON {} (n) WHERE v NOT LIKE '%O'", ("NO", "SO"), True),
        ("real", "UNIQUE INDEX ON {} ((v + 16777216::real))", ("0.25", "0.5"), True),
        ("text", "INDEX ON {} ((1 / (length(upper(v)) - 1)))", ("abc", "ß"), True),
        ("text", "INDEX ON {} ((1 / (length(upper(v)) - 2)))", ("abc", "ß"), False),
    ],
)
def test_a_row_that_an_index_refuses_in_one_version(nodes, column, index, values, old_accepts):
    for origin, is_concurrent in itertools.product((OLD, NEW), (False, True)):
        table = f"t{next(NUMBERS)}"
        nodes[OLD].execute(f"CREATE TABLE {table} (id int PRIMARY KEY, v {column}, n int DEFAULT 1)")
        nodes[OLD].execute("CREATE " + index.format(table))
        catch_up(nodes)
        first, second = (f"INSERT INTO {table} VALUES ({key}, '{value}')" for key, value in enumerate(values))
        if is_concurrent:
            is_open = commits(nodes[origin], "BEGIN", second)
            nodes[1].execute(first)
            committed = is_open and commits(nodes[origin], "COMMIT")
        else:
            nodes[1].execute(first)
            committed = commits(nodes[origin], second)
        assert committed == (origin == OLD and old_accepts)
        assert same_answer(nodes, f"SELECT count(*) FROM {table}") == [(1 + committed,)]


@pytest.mark.parametrize(
    "ddl",
    [
        "CREATE INDEX ON {} ((1 / (length(upper(v)) - 1)))",
        "CREATE INDEX ON {} ((1 / (length(upper(v)) - 2)))",
        "CREATE UNIQUE INDEX ON {} (n) WHERE w ILIKE 's'",
        "ALTER TABLE {} ADD CHECK (w ILIKE 's')",
        "ALTER TABLE {} ADD b boolean GENERATED ALWAYS AS (w ILIKE 's') STORED",
        "ALTER TABLE {} ADD u text DEFAULT upper('ß')",
        "ALTER TABLE {} ALTER r TYPE text",
        "ALTER TABLE {} ALTER r TYPE numeric",
        "ALTER TABLE {} ALTER d TYPE date USING d::date",
    ],
)
def test_ddl_that_evaluates_stored_rows(nodes, ddl):
    for origin, script in itertools.product((OLD, NEW), ([ddl], ["BEGIN", ddl, "COMMIT"])):
        table = f"t{next(NUMBERS)}"
        nodes[OLD].execute(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, v text, w text, r real, d text)")
        rows = "(1, 1, 'ß', 's', 4.7, 'infinity'), (2, 1, 'abc', '\N{LATIN SMALL LETTER LONG S}', 9e9, NULL)"
        nodes[OLD].execute(f"INSERT INTO {table} VALUES {rows}")
        commits(nodes[origin], *(sql.format(table) for sql in script))
        same_answer(nodes, f"SELECT table_digest('{table}'), count(*) FROM pg_indexes WHERE tablename = '{table}'")
        committed = commits(nodes[OLD], f"DELETE FROM {table}")  # a different definition aborts it
        assert committed and same_answer(nodes, f"SELECT * FROM {table}") == []


def test_on_conflict_reports_a_duplicate_that_only_the_release_finds(nodes):
    nodes[OLD].execute("CREATE TABLE street AS SELECT 'ß' AS name")
    nodes[OLD].execute("CREATE UNIQUE INDEX ON street (upper(name))")
    catch_up(nodes)
    with pytest.raises(exdbsql.IntegrityError, match="Until feature level 1 is active"):
        nodes[NEW].execute("INSERT INTO street VALUES ('ss') ON CONFLICT DO NOTHING")


def test_replay_keeps_the_outcomes_from_before_and_after_the_activation(tmp_path):
    schema = "CREATE TABLE t (v text); CREATE UNIQUE INDEX ON t (upper(v)); CREATE UNIQUE INDEX ON t (lower(v));"
    with released.running(tmp_path, schema, is_disk=True, upgraded={1, NEW}) as cluster:
        with cluster.connect_consistent(OLD) as old, cluster.connect_consistent(NEW) as new:
            old.execute("INSERT INTO t VALUES ('İ'), ('i'), ('ss1'), ('ss2')")
            assert not commits(new, "INSERT INTO t VALUES ('ß1')")
        cluster.upgrade(OLD)
        with cluster.connect_consistent(OLD) as new:
            new.execute("INSERT INTO t VALUES ('plain')")
            assert cluster.status(OLD)["cluster"]["feature_level"] == 0
            new.execute("INSERT INTO t VALUES ('ß2')")
            assert cluster.status(OLD)["cluster"]["feature_level"] == 1
        for node in range(3):
            cluster.kill(node)
        cluster.start_all()
        for node in range(3):
            with cluster.connect_consistent(node) as connection:
                assert {v for (v,) in connection.execute("TABLE t")} == {"İ", "i", "ss1", "ss2", "plain", "ß2"}
