"""``xmin`` stays a row's version, however it reaches a statement."""

from contextlib import closing, nullcontext

import pytest

import exdbsql

ROWS = "SELECT t.id, t.n, t.xmin::text::bigint AS x FROM t"
TABLE = "RETURNS TABLE (id int, n int, x bigint)"
SETUP = (
    "CREATE TABLE t (id int PRIMARY KEY, n int)",
    "INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)",
    f"CREATE VIEW v AS {ROWS}",
    "CREATE TABLE p (k int PRIMARY KEY, id int) PARTITION BY RANGE (k)",
    "CREATE TABLE p1 PARTITION OF p DEFAULT",
    "INSERT INTO p VALUES (1, 1), (2, 1), (3, 2)",
    "CREATE VIEW joined AS SELECT k, x FROM p JOIN v USING (id)",
    f"CREATE FUNCTION in_sql() {TABLE} STABLE LANGUAGE sql AS 'TABLE v'",
    f"CREATE FUNCTION queried() {TABLE} LANGUAGE plpgsql AS 'BEGIN RETURN QUERY {ROWS}; END'",
    f"""CREATE FUNCTION looped() {TABLE} LANGUAGE plpgsql AS
        'DECLARE r record; BEGIN FOR r IN {ROWS} LOOP id = r.id; n = r.n; x = r.x; RETURN NEXT; END LOOP; END'""",
    f"CREATE FUNCTION executed() {TABLE} LANGUAGE plpgsql AS $$BEGIN RETURN QUERY EXECUTE 'TABLE v'; END$$",
    "CREATE PROCEDURE assign(INOUT a bigint) LANGUAGE plpgsql AS 'BEGIN a = 5; END'",
    "CREATE PROCEDURE compare(a bigint) LANGUAGE plpgsql AS 'BEGIN PERFORM a > 700; END'",
    """CREATE FUNCTION version_of(k int) RETURNS bigint LANGUAGE plpgsql AS
        'DECLARE r bigint; BEGIN SELECT x INTO r FROM v WHERE id = k; RETURN r; END'""",
    "CREATE FUNCTION is_new(x bigint) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN x > 700; END'",
)
SOURCES = [
    "v",
    f"({ROWS})",
    "c",
    "(TABLE v UNION ALL SELECT 0, 0, 0 WHERE false)",
    "(SELECT (r).* FROM (SELECT v AS r FROM v) q)",
    "(SELECT id, n, (SELECT x FROM v WHERE id = t.id) FROM t)",
    "(SELECT id, n, version_of(id) AS x FROM t)",
    "in_sql()",
    "queried()",
    "looped()",
    "executed()",
    "(SELECT (j ->> 'id')::int id, 0 n, (j ->> 'x')::bigint x FROM (SELECT to_jsonb(v) j FROM v) q)",
]
REFUSED = [
    "SELECT id FROM @ s ORDER BY x",
    "SELECT id FROM @ s ORDER BY n, coalesce(x, 0)::numeric DESC",
    "SELECT id FROM @ s WHERE x BETWEEN 1 AND 700",
    "SELECT id FROM @ s WHERE (x, id) > (700, 1)",
    "SELECT id FROM @ s WHERE x > ALL (ARRAY[700, n])",
    "SELECT id FROM @ s WHERE x = txid_current() % 4294967296",
    "SELECT id FROM @ s WHERE is_new(x)",
    "SELECT x - 700 > 0 FROM @ s",
    "SELECT greatest(x, 1) FROM @ s",
    "SELECT age(x::text::xid) FROM @ s",
    "SELECT max(x) FROM @ s",
    "SELECT count(DISTINCT x) FROM @ s",
    "SELECT count(*) FROM @ s GROUP BY x",
    "SELECT array_agg(id ORDER BY x) FROM @ s",
    "SELECT rank() OVER (ORDER BY x) FROM @ s",
    "SELECT x IS DISTINCT FROM lag(x) OVER (ORDER BY id) FROM @ s",
    "SELECT x FROM @ s UNION SELECT 1",
    "SELECT unnest(ARRAY(SELECT x FROM @ s)) ORDER BY 1",
    "SELECT 1 FROM @ a JOIN @ b USING (x)",
    "SELECT 1 FROM @ a, v b WHERE a.id = 1 AND b.id = 2 AND a.x = b.x",
    "DELETE FROM t USING @ s WHERE s.id = t.id AND x < 700",
]
ALL_ROWS = [
    "SELECT id FROM @ s WHERE x IS NOT NULL ORDER BY id + n",
    "SELECT id FROM @ s ORDER BY id, x",
    "SELECT id FROM @ s GROUP BY x, id",
    "SELECT id FROM @ s GROUP BY id HAVING max(x) <> -1",
    "SELECT id FROM @ s ORDER BY to_jsonb(s) ->> 'id'",
    "SELECT id FROM (SELECT DISTINCT * FROM @ s) d",
    "SELECT id FROM (SELECT * FROM @ s INTERSECT TABLE v) d",
    "SELECT id FROM v WHERE (id, x) IN (SELECT id, x FROM @ s)",
    "SELECT id FROM @ a JOIN @ b USING (id, x)",
    "SELECT generate_series(1, count(x)) FROM @ s",
    "SELECT generate_series(1, 3) FROM v WHERE id = 1 AND x = (SELECT x FROM @ s WHERE id = 1) ORDER BY x",
    "SELECT t.id FROM t, @ s WHERE t.xmin::text = x::text AND s.id = t.id FOR UPDATE OF t",
]


@pytest.fixture(scope="module")
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        for sql in SETUP:
            con.execute(sql)
        yield con


def outcome(con, sql, source=""):
    try:
        return sorted(
            row[0] for row in con.execute(f"WITH c AS ({ROWS}) " * (source == "c") + sql.replace("@", source))
        )
    except exdbsql.NotSupportedError as error:
        return error.message


@pytest.mark.sampled
@pytest.mark.parametrize("source", SOURCES)
def test_a_version_is_no_transaction_id(con, source):
    assert [sql for sql in REFUSED if outcome(con, sql, source) != "this use of xmin is not supported"] == []


@pytest.mark.sampled
@pytest.mark.parametrize("source", SOURCES)
def test_uses_within_one_row(con, source):
    assert [sql for sql in ALL_ROWS if outcome(con, sql, source) != [1, 2, 3]] == []


def test_the_body_of_an_inlined_function(con):
    con.execute("CREATE FUNCTION ordered() RETURNS SETOF int STABLE LANGUAGE sql AS 'SELECT id FROM v ORDER BY x'")
    assert "xmin" in outcome(con, "SELECT * FROM ordered()")


def test_a_scalar_subquery_needs_no_key(con):
    assert outcome(con, "SELECT id FROM t WHERE n = 1 AND xmin = (SELECT xmin FROM t WHERE n = 1)") == []
    assert "xmin" in outcome(con, "SELECT id FROM t WHERE xmin = (SELECT xmin FROM t WHERE id = 1)")


def test_changes(con):
    update = "UPDATE t SET n = 0 FROM c WHERE c.id = t.id AND xmin::text = x::text RETURNING t.id"
    assert outcome(con, update, "c") == [1, 2, 3]
    assert "xmin" in outcome(con, "WITH u AS (UPDATE v SET n = 0 RETURNING *) SELECT id FROM u ORDER BY x")
    assert "xmin" in outcome(con, "DELETE FROM v WHERE x < 700")
    assert "xmin" in outcome(con, "MERGE INTO t USING v ON v.id = t.id WHEN MATCHED AND x < 700 THEN DELETE")


@pytest.mark.parametrize(
    "condition",
    [
        "(n, xmin) IN (SELECT n, xmin FROM t)",
        "id IN (1, 2, 3) AND xmin IN (SELECT xmin FROM t WHERE id IN (1, 2, 3))",
        "id = ANY('{1,2,3}') AND xmin IN (SELECT xmin FROM t WHERE id = ANY('{1,2,3}'))",
        "id = ANY(ARRAY[1, 2, 3]) AND xmin IN (SELECT xmin FROM t WHERE id = ANY(ARRAY[1, 2, 3]))",
    ],
)
def test_optimistic_locking_needs_no_declared_key(con, condition):
    assert outcome(con, f"UPDATE t SET n = 0 WHERE {condition} RETURNING id") == [1, 2, 3]


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT id FROM v WHERE x > 0 AND greatest(x, 0) >= 0",
        "SELECT id FROM v WHERE (x << 32 | x) + x % 1000 <> -1",
        "SELECT id FROM v WHERE length(v::text) > 1",
        "SELECT id FROM v WHERE (SELECT sum(x) <> -1 AND cardinality(array_agg(x)) > 1 FROM v)",
        "SELECT min(id) FROM v GROUP BY md5(id || ':' || x)",
        "SELECT id FROM v WHERE x - 1 <> -2",
        "SELECT id FROM v ORDER BY ARRAY[id, x]",
        "SELECT id FROM v WHERE (SELECT md5(string_agg(x::text, ',' ORDER BY x)) FROM v) <> ''",
        "SELECT id FROM v ORDER BY to_jsonb(v) - 'x', jsonb_build_array(id, x) -> 0",
        "SELECT k FROM joined GROUP BY k, x ORDER BY k, x",
        "SELECT k FROM joined a JOIN joined b USING (k, x)",
        "SELECT k FROM p WHERE (k, xmin) IN (SELECT k, xmin FROM p1)",
    ],
)
def test_uses_that_need_no_transaction_id(con, sql):
    assert outcome(con, sql) == [1, 2, 3]


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT id FROM v ORDER BY (x, id)",
        "SELECT id FROM v ORDER BY ARRAY[x, id]",
        "SELECT id FROM v ORDER BY (ARRAY[id, x])[2]",
        "SELECT 1 FROM v a, v b WHERE a.x = ANY(ARRAY[0, b.x])",
        "SELECT x + -700 > 0 FROM v",
        "SELECT sign(x - 700) FROM v",
        "SELECT 700 - x FROM v",
        "SELECT string_agg(id::text, ',' ORDER BY x) FROM v",
        "SELECT id FROM v ORDER BY json_build_object('a', row_to_json(v)) #>> '{a,x}'",
        "SELECT id FROM v ORDER BY jsonb_path_query_first(to_jsonb(v) || '{}', '$.x')",
        "SELECT 1 FROM jsonb_array_elements((SELECT jsonb_agg(v) FROM v)) e ORDER BY e['x']",
        "SELECT 1 FROM v, jsonb_to_record(to_jsonb(v)) r (x bigint) ORDER BY r.x",
        "SELECT 1 FROM json_populate_recordset(NULL::v, (SELECT json_agg(v) FROM v)) ORDER BY x",
        "SELECT id FROM v ORDER BY x || ':' || id",
        "SELECT id FROM v ORDER BY x * 10 + id",
        "SELECT id FROM v WHERE x > 0 AND greatest(x, 0) >= 700",
        "SELECT 1 FROM joined a JOIN joined b USING (x)",
        "DELETE FROM t USING v WHERE t.n = v.n AND t.id < v.id AND xmin::text = x::text",
    ],
)
def test_uses_that_need_a_transaction_id(con, sql):
    assert "xmin" in outcome(con, sql)


READS = [
    "SELECT x INTO a FROM v WHERE id = 1",
    "EXECUTE format('SELECT x FROM %I WHERE id = $1', chr(118)) INTO a USING 1",
    "OPEN c; FETCH c INTO a; CLOSE c",
    "FOR r IN c LOOP a = to_jsonb(r) ->> 'x'; END LOOP",
    "FOREACH a IN ARRAY ARRAY(SELECT x FROM v WHERE id = 1) LOOP END LOOP",
]
MISUSES = ["ASSERT a > 700", "PERFORM a = txid_current()", "CALL compare(a)", "EXECUTE 'SELECT $1 >' || 7 USING a"]
LOCKING = """UPDATE t SET n = 0 WHERE id = 1 AND xmin::text::bigint = a; ASSERT FOUND;
    GET DIAGNOSTICS a = ROW_COUNT; ASSERT a >= 1;
    EXECUTE 'SET LOCAL work_mem = 999'; EXECUTE 'SELECT count(*) FROM t' INTO a; ASSERT a > 2"""
BODIES = {
    "block": ["DO $$@ END$$"],
    "procedure": ["CREATE OR REPLACE PROCEDURE run() LANGUAGE plpgsql AS $$@ END$$", "CALL run()"],
    "trigger": [
        "CREATE OR REPLACE FUNCTION fired() RETURNS trigger LANGUAGE plpgsql AS $$@ RETURN NULL; END$$",
        "CREATE OR REPLACE TRIGGER fired AFTER DELETE ON p EXECUTE FUNCTION fired()",
        "DELETE FROM p WHERE false",
    ],
}


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("kind", "read"), [*(("block", one) for one in READS), *zip(("procedure", "trigger"), READS, strict=False)]
)
def test_variables(con, kind, read):
    def run(use):
        body = f"DECLARE a bigint; c CURSOR FOR SELECT x FROM v WHERE id = 1; BEGIN {read}; {use};"
        for sql in BODIES[kind]:
            con.execute(sql.replace("@", body))

    run(LOCKING)
    for use in MISUSES:
        with pytest.raises(exdbsql.NotSupportedError, match="xmin"):
            run(use)


@pytest.mark.parametrize(
    ("steps", "is_version"),
    [
        ("IF a = 0 THEN a = r.x; ELSE ASSERT a > 1; END IF; a = 5", False),
        ("IF a = 0 THEN a = r.x; RETURN; END IF", False),
        ("IF a = 5 THEN a = r.x; END IF", True),
        ("a = r.x; IF a IS NULL THEN a = 0; RAISE 'missing'; END IF", True),
        ("r.x = 5; a = r.x", False),
        ("r.n = r.x; a = r.n", True),
        ("a = r.x; CALL assign(a)", False),
        ("a = (ARRAY[5, r.x])[1]", False),
        ("a = (ARRAY[5] || ARRAY[5, r.x])[3]", True),
        ("a = array_position(ARRAY[-1, r.x], r.x)", False),
        ("PERFORM pg_advisory_xact_lock(r.x)", False),
    ],
)
def test_only_a_variable_that_holds_a_version_is_limited(con, steps, is_version):
    with pytest.raises(exdbsql.NotSupportedError, match="xmin") if is_version else nullcontext():
        con.execute(f"DO $$DECLARE a bigint = 5; r v; BEGIN SELECT * INTO r FROM v; {steps}; ASSERT a > 1; END$$")


def test_a_batch_ends_at_the_ctid_of_a_row(con):
    rows = "(SELECT id, ctid AS place FROM t) s"
    (first, _), (second, bound), _ = con.execute(f"SELECT id, place::text FROM {rows} ORDER BY s.place")
    assert outcome(con, f"SELECT id FROM {rows} WHERE place <= '{bound}'") == sorted([first, second])
