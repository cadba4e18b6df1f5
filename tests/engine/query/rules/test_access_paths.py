"""The conditions that an index serves read as many rows of a large table as of a small one."""

import pytest
from rows_read import two_sizes

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.library import row_versions

SCRIPT = """
CREATE TABLE t (id integer PRIMARY KEY, kind integer NOT NULL, n integer NOT NULL, parent integer, flag boolean,
    name varchar(9), code char(8), at timestamp, state varchar(9), tags integer[]);
INSERT INTO t SELECT g, g % 2, g, CASE WHEN g > 3 THEN g - 1 END, g < 3, 'n' || g || '.', 'c' || g,
    timestamp '2021-01-01' + g * interval '1 hour', CASE WHEN g < 3 THEN 'new' ELSE 'done' END, ARRAY[g]
    FROM generate_series(1, {ROWS}) g;
CREATE UNIQUE INDEX ON t (kind, n DESC); CREATE INDEX ON t (parent, n); CREATE INDEX ON t (flag);
CREATE INDEX ON t (name); CREATE INDEX ON t (code); CREATE INDEX ON t (at); CREATE INDEX ON t USING gin (tags);
CREATE INDEX ON t (id) WHERE state::text = ANY (ARRAY['new'::varchar, 'open'::varchar]::text[]);
CREATE TABLE child (name text PRIMARY KEY, t_id integer REFERENCES t ON DELETE SET NULL, kind integer, n integer,
    FOREIGN KEY (kind, n) REFERENCES t (kind, n) ON DELETE CASCADE);
INSERT INTO child SELECT name, id, kind, n FROM t;
CREATE INDEX ON child (t_id) WHERE t_id IS NOT NULL; CREATE INDEX ON child (kind); CREATE INDEX ON child (n);
CREATE TABLE log AS SELECT id FROM t; CREATE INDEX ON log (id)
"""


@pytest.fixture(scope="module")
def sizes():
    with two_sizes(SCRIPT, (2000, 5000)) as sizes:
        yield sizes


@pytest.mark.parametrize(
    ("condition", "parameters", "ids"),
    [
        ("kind > ? OR (kind = ? AND n < ?) ORDER BY kind, n DESC LIMIT 2", (0, 0, 9), [6, 8]),
        ("(kind, n) <= (?, ?)", (0, 4), [2, 4]),
        ("(kind, n) BETWEEN (1, 3) AND (1, 5)", (), [3, 5]),
        ("(kind, n) IN ((?, ?), (1, 5), (NULL, 7))", (0, 4), [4, 5]),
        (" OR ".join(f"(kind = 0 AND n = {n})" for n in range(9)), (), [2, 4, 6, 8]),
        ("id = ? OR parent = ? OR tags @> '{5}' FOR UPDATE", (5, 5), [5, 6]),
        ("? IN (id, parent)", (5,), [5, 6]),
        ("flag", (), [1, 2]),
        ("parent IS NULL AND n > 1", (), [2, 3]),
        ("parent IS NOT DISTINCT FROM ?", (None,), [1, 2, 3]),
        ("state = ?", ("new",), [1, 2]),
        ("state IN ('new', 'open')", (), [1, 2]),
        ("id < 100000 AND id <= ?", (2,), [1, 2]),
        ("name::text LIKE ? || '%' ESCAPE '!'", ("n7.",), [7]),
        (r"name ~ '^n7\.' OR name SIMILAR TO 'n8.%' OR name ^@ 'n9.'", (), [7, 8, 9]),
        ("name ~>=~ 'n7.' AND name ~<~ 'n70'", (), [7]),
        ("code = ?", ("c7",), [7]),
        ("code IN ('c7', 'c8')", (), [7, 8]),
        ("at <= timestamptz '2021-01-01 02:00'", (), [1, 2]),
        ("n = 7", (), [7]),
    ],
)
def test_a_condition_uses_an_index(sizes, condition, parameters, ids):
    assert sorted(sizes.flat(f"SELECT id FROM t WHERE {condition}", parameters)) == [(one,) for one in ids]


def test_other_values_do_not_read_the_partial_index(sizes):
    for state, count in (("new", 2), ("done", 4998), (None, 0), ("new", 2), ("open", 0)):
        assert sizes.large.execute("SELECT count(*) FROM t WHERE state = ?", (state,)).fetchall() == [(count,)]


@pytest.mark.parametrize("condition", ["b.id = ANY (a.tags)", "b.id = a.n OR b.parent = a.parent"])
def test_a_join_condition_uses_an_index(sizes, condition):
    assert sizes.flat(f"SELECT b.id FROM t a JOIN t b ON {condition} WHERE a.id = 7") == [(7,)]


def test_an_arm_keeps_its_guard(sizes):
    sql = "SELECT b.id FROM t a JOIN t b ON (a.kind <> 0 AND b.id = 1 / a.kind) OR b.parent = a.id WHERE a.id = 8"
    assert sizes.small.execute(sql).fetchall() == [(9,)]


@pytest.mark.parametrize("rows", ["log WHERE id > 5", "log ORDER BY id DESC", "child WHERE n > 5"])
@pytest.mark.parametrize("lock", ["", "FOR UPDATE SKIP LOCKED"])
def test_a_batch_is_deleted_by_ctid(sizes, rows, lock):
    assert sizes.flat(f"DELETE FROM {rows.split()[0]} WHERE ctid IN (SELECT ctid FROM {rows} LIMIT 3 {lock})") == 3


def test_a_forgotten_ctid_is_found(sizes):
    (ctid,) = sizes.small.execute("SELECT ctid::text FROM child WHERE n = 7").fetchone()
    row_versions._recent_keys.clear()
    assert sizes.small.execute(f"SELECT n FROM child WHERE ctid = '{ctid}'").fetchall() == [(7,)]


def test_foreign_keys_use_partial_and_narrower_indexes(sizes):
    assert sizes.flat("DELETE FROM t WHERE id = 7") == 1
    sizes.small.execute("UPDATE child SET t_id = 7 WHERE n = 8")
    sizes.small.execute("DELETE FROM t WHERE id = 7")
    assert sizes.small.execute("SELECT n, t_id FROM child WHERE n IN (7, 8)").fetchall() == [(8, None)]
    sizes.small.rollback()


@pytest.mark.parametrize(
    ("condition", "phantom"),
    [
        ("a IS NULL AND b > 1", "9, NULL, 2"),
        ("(a, b) > (5, 5)", "9, 5, 6"),
        ("id = 9 OR (a = 5 AND b = 5)", "9, 0, 0"),
        ("id = 8 OR (a = 5 AND b = 5)", "9, 5, 5"),
        ("ctid = '(0,9)'", "9, 0, 0"),
    ],
)
def test_serializable_notices_only_a_phantom(condition, phantom):
    with Database("test", Engine(Dictionary())) as database:
        reader, writer = database.connect(), database.connect()
        writer.autocommit = True
        for sql in (
            "TABLE t (id integer PRIMARY KEY, a integer, b integer)",
            "INDEX ON t (a, b)",
            "TABLE u (n integer)",
        ):
            writer.execute(f"CREATE {sql}")

        def commit_beside(row):
            reader.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
            reader.execute(f"INSERT INTO u SELECT count(*) FROM t WHERE {condition}")
            writer.execute(f"INSERT INTO t VALUES ({row})")
            reader.commit()

        commit_beside("1, 5, 4")
        with pytest.raises(exdbsql.ConflictError):
            commit_beside(phantom)
