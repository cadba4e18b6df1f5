"""No hidden row escapes. The rules that PostgreSQL decides are in tests/differential/row_security.txt."""

import re

import pytest

import exdbsql
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.errors import Error

TENANT = "tenant = current_setting('app.tenant')::int"
SETUP = f"""
CREATE ROLE ann;
CREATE ROLE staff;
CREATE TABLE doc (id int PRIMARY KEY, tenant int, body text, n int, code int UNIQUE);
CREATE INDEX by_tenant ON doc (tenant);
CREATE INDEX ON doc (n);
INSERT INTO doc SELECT g, g % 20, CASE g % 20 WHEN 1 THEN g::text ELSE 'secret' END,
    CASE g % 20 WHEN 1 THEN g ELSE 2147483647 END, g FROM generate_series(1, 1200) g;
CREATE TABLE shown AS SELECT * FROM doc WHERE tenant = 1;
CREATE TABLE other AS SELECT g AS id FROM generate_series(1, 30) g;
CREATE VIEW guarded WITH (security_barrier) AS SELECT * FROM doc WHERE tenant = 1;
CREATE FUNCTION docs() RETURNS bigint LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT count(*) FROM doc); END$$;
GRANT ALL ON ALL TABLES IN SCHEMA public TO ann;
ALTER TABLE doc ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON doc USING ({TENANT})
"""
FAILING = ["d.body::int > 0", "d.n + 1 > 0"]
"""Each raises an error for every hidden row."""
STATEMENTS = [
    "SELECT id FROM {t} d WHERE {c}",
    "SELECT id FROM {t} d WHERE {c} AND id = 2",
    "SELECT count(*), max(n), sum(n + 1) FROM {t} d WHERE {c} OR id < 5",
    "SELECT id FROM {t} d WHERE {c} ORDER BY n DESC LIMIT 3",
    "SELECT id FROM {t} d ORDER BY {c}, id LIMIT 3",
    "SELECT n FROM {t} d GROUP BY body, n HAVING {c}",
    "SELECT n FROM (SELECT * FROM {t} UNION ALL SELECT * FROM {t}) d WHERE {c}",
    "SELECT d.id FROM other o JOIN {t} d ON d.id = o.id AND ({c} OR o.id = 0) WHERE o.id < 4",
    "SELECT d.id FROM other o JOIN {t} d ON ({c})::int = o.id",
    "SELECT o.id, d.id FROM other o LEFT JOIN {t} d ON d.id = o.id AND {c}",
    "SELECT o.id, d.id FROM other o FULL JOIN {t} d USING (id) WHERE ({c}) IS NOT FALSE",
    "SELECT (SELECT count(*) FROM {t} d WHERE d.body = o.id::text AND {c}) FROM other o",
    "SELECT id FROM other o WHERE NOT EXISTS (SELECT FROM {t} d WHERE d.id = o.id AND {c})",
    "SELECT id FROM other o WHERE id IN (SELECT ({c})::int FROM {t} d)",
    "SELECT id FROM {t} d WHERE EXISTS (SELECT FROM other o WHERE o.id = ({c})::int)",
    "SELECT id FROM {t} d WHERE {c} AND id < 50 FOR UPDATE",
    "UPDATE {t} d SET n = n FROM other o WHERE o.id = d.id AND {c} RETURNING d.id",
    "DELETE FROM {t} d WHERE NOT {c} RETURNING id",
    "MERGE INTO {t} d USING other o ON o.id = d.id AND {c} WHEN MATCHED THEN UPDATE SET n = n RETURNING d.id",
]


@pytest.fixture
def admin(database):
    with database.connect() as con:
        con.autocommit = True
        for sql in SETUP.split(";\n"):
            con.execute(sql)
        yield con


@pytest.fixture
def ann(database, admin):
    with database.connect() as con:
        con.autocommit = True
        con.execute("SET ROLE ann")
        con.execute("SET app.tenant = 1")
        yield con


def rows(con, sql, *parameters):
    return sorted(con.execute(sql, parameters).fetchall(), key=repr)


def failure(con, sql):
    with pytest.raises(Error) as caught:
        con.execute(sql).fetchall()
    return caught.value


@pytest.mark.sampled
@pytest.mark.parametrize(
    "policy",
    [
        "tenant + 0 = current_setting('app.tenant')::int",
        "(SELECT count(*) FROM other WHERE other.id <= tenant) = 1",
        *(
            pytest.param(policy, marks=pytest.mark.slow)
            for policy in (
                TENANT,
                "tenant + random() * 0 = 1",
                "tenant IN (SELECT id FROM other WHERE id < 2)",
                "EXISTS (SELECT FROM shown WHERE shown.id = doc.id)",
            )
        ),
    ],
)
def test_no_expression_sees_a_hidden_row(admin, ann, policy):
    admin.execute(f"ALTER POLICY own ON doc USING ({policy})")
    for sql in STATEMENTS:
        for condition in FAILING:
            assert rows(ann, sql.format(t="doc", c=condition)) == rows(ann, sql.format(t="shown", c=condition)), sql


@pytest.mark.slow
def test_no_expression_sees_a_hidden_row_of_a_partition(admin, ann):
    admin.execute("CREATE TABLE part (LIKE doc, PRIMARY KEY (id)) PARTITION BY HASH (id)")
    for at in range(2):
        admin.execute(f"CREATE TABLE part{at} PARTITION OF part FOR VALUES WITH (MODULUS 2, REMAINDER {at})")
    admin.execute("CREATE INDEX ON part0 (n)")
    admin.execute("INSERT INTO part TABLE doc")
    admin.execute("GRANT ALL ON part TO ann")
    admin.execute("ALTER TABLE part ENABLE ROW LEVEL SECURITY")
    admin.execute(f"CREATE POLICY own ON part USING ({TENANT})")
    for sql in STATEMENTS:
        for condition in FAILING:
            assert rows(ann, sql.format(t="part", c=condition)) == rows(ann, sql.format(t="shown", c=condition)), sql
    assert rows(ann, "SELECT id FROM part WHERE id = 2") == []


def test_cached_plans_follow_roles(admin, ann):
    admin.execute("CREATE POLICY everything ON doc TO staff USING (true)")
    ann.execute("PREPARE q AS SELECT count(*), docs() FROM doc")
    for change, count in [
        ("GRANT staff TO ann", 1200),
        ("ALTER ROLE ann NOINHERIT", 60),
        ("ALTER ROLE ann BYPASSRLS", 1200),
        ("ALTER ROLE ann NOBYPASSRLS", 60),
        ("ALTER ROLE ann SUPERUSER", 1200),
        ("ALTER ROLE ann NOSUPERUSER", 60),
    ]:
        admin.execute(change)
        assert rows(ann, "EXECUTE q") == [(count, count)], change


@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ"])
def test_a_transaction_with_ddl_follows_a_new_policy(admin, ann, isolation):
    admin.execute("GRANT CREATE ON SCHEMA public TO ann")
    ann.execute(f"BEGIN ISOLATION LEVEL {isolation}")
    ann.execute("CREATE TABLE mine (a int)")
    admin.execute("ALTER POLICY own ON doc USING (false)")
    assert rows(ann, "SELECT count(*), docs() FROM doc") == [(0, 0)]


def test_lookups_follow_the_setting_and_the_role(admin, ann):
    def visible():
        return [key for key in (1, 2, 3) if rows(ann, "SELECT body FROM doc WHERE id = ?", key)]

    for sql, keys in [
        ("BEGIN", [1]),
        ("SELECT set_config('app.tenant', '2', true)", [2]),
        ("SAVEPOINT s", [2]),
        ("SET app.tenant = 3", [3]),
        ("ROLLBACK TO s", [2]),
        ("COMMIT", [1]),
        ("RESET ROLE", [1, 2, 3]),
        ("SET ROLE ann", [1]),
    ]:
        ann.execute(sql)
        assert visible() == keys, sql
    admin.execute(
        "CREATE FUNCTION at(k int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT id FROM doc WHERE id = k); END'"
    )
    admin.execute("CREATE FUNCTION second(k int) RETURNS int SET app.tenant = 2 RETURN at(k)")
    assert rows(ann, "SELECT at(g), second(g) FROM generate_series(1, 2) g") == [(1, None), (None, 2)]
    ann.execute("RESET app.tenant")
    assert failure(ann, "SELECT body FROM doc WHERE id = 1").sqlstate == "22P02"


def test_a_policy_uses_an_index(ann):
    assert "by_tenant" in str(rows(ann, "EXPLAIN SELECT * FROM doc WHERE body LIKE '1%'"))


@pytest.mark.sampled
@pytest.mark.parametrize("relation", ["doc", "guarded"])
def test_only_leakproof_conditions_see_a_lasting_sample(admin, ann, relation):
    def plan(condition, value):
        return str(rows(ann, f"EXPLAIN SELECT * FROM {relation} WHERE {condition.format(value)}")).replace(value, "")

    assert plan("n - 1 < {}", "2147483647") == plan("n - 1 < {}", "2147483646")
    assert plan("body LIKE '%{}%'", "secret") == plan("body LIKE '%{}%'", "unused")
    assert plan("n = {}", "2147483647") != plan("n = {}", "2147483646")
    assert plan("body = '{}'", "secret") != plan("body = '{}'", "unused")
    admin.execute("UPDATE doc SET n = 7777, body = 'recent' WHERE tenant = 2")
    for condition in ("n = {}", "n >= {}", "n IN (5, {})"):
        assert plan(condition, "7777") == plan(condition, "7778")
    assert plan("body = '{}'", "recent") == plan("body = '{}'", "unused")


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("condition", "index"),
    [("n = 21", "doc_n_idx"), ("id > 1195", "doc_pkey"), ("n > 9", "by_tenant"), ("n < 0 OR n > 9", "by_tenant")],
)
def test_a_policy_keeps_the_best_index(ann, condition, index):
    assert index in str(rows(ann, f"EXPLAIN SELECT * FROM doc WHERE {condition}"))


@pytest.mark.parametrize("options", ["", "PARTITION BY LIST (id)"])
def test_estimates_tell_the_values_of_columns_but_not_their_rows(admin, ann, options):
    def plans(name, salary):
        admin.execute(f"CREATE TABLE {name} (id int, salary int) {options}")
        if options:
            admin.execute(f"CREATE TABLE rest_{name} PARTITION OF {name} DEFAULT")
        admin.execute(f"INSERT INTO {name} SELECT n, {salary} FROM generate_series(1, 99) n")
        admin.execute(f"ALTER TABLE {name} ENABLE ROW LEVEL SECURITY")
        admin.execute(f"CREATE POLICY few ON {name} USING (id + 0 < 0)")
        admin.execute(f"GRANT SELECT ON {name} TO PUBLIC")
        conditions = ("salary > 5", "salary > 95", "id > 50 AND salary > 50", "id > 50 OR salary > 50")
        return [
            re.findall(r"rows=\d+", str(rows(ann, f"EXPLAIN (COSTS) SELECT * FROM {name} WHERE {one}")))
            for one in conditions
        ]

    rising = plans("rising", "n")
    assert rising[0] != rising[1] and rising == plans("falling", "100 - n")


def test_errors_omit_values(ann):
    error = failure(ann, "INSERT INTO doc (id, tenant, code) VALUES (0, 1, 2)")
    assert (error.sqlstate, error.detail) == ("23505", None)
    error = failure(ann, "INSERT INTO doc VALUES (2, 1) ON CONFLICT (id) DO UPDATE SET n = 0 WHERE doc.body::int > 0")
    assert error.sqlstate == "42501"


def test_batches_are_checked(admin, ann):
    assert ann.cursor().executemany("UPDATE doc SET n = 0 WHERE id = ?", [(1,), (2,), (21,)]).rowcount == 2
    with pytest.raises(Error, match="violates row-level security"):
        ann.cursor().executemany("INSERT INTO doc VALUES (?, ?)", [(-1, 1), (-2, 2)])


def test_functions_that_read_whole_tables(admin, ann):
    for sql in ("SELECT table_digest('doc')", "SELECT * FROM exdb_segment_samples('doc', 1)"):
        assert rows(admin, sql)
        assert "row-level security" in failure(ann, sql).message
    statistics = "SELECT count(*) FROM pg_stats WHERE tablename = 'doc'"
    assert (rows(admin, statistics), rows(ann, statistics)) == ([(5,)], [(0,)])


def test_copy(ann):
    with ann.cursor().copy("COPY doc TO STDOUT") as copy:
        assert b"".join(copy).count(b"\n") == 60
    with pytest.raises(Error, match="row-level security"), ann.cursor().copy("COPY doc FROM STDIN"):
        pass


def test_the_script_of_a_dictionary_has_the_policies(admin):
    admin.execute('CREATE POLICY "a b" ON doc AS RESTRICTIVE FOR UPDATE TO ann WITH CHECK (id IN (TABLE other))')
    admin.execute("COMMENT ON POLICY own ON doc IS 'by tenant'")
    dictionary = admin.session.dictionary
    assert exdbsql.load_dictionary(f"CREATE ROLE ann; {dictionary.to_sql()}").policies == dictionary.policies
    admin.execute("ALTER TABLE doc FORCE ROW LEVEL SECURITY")
    (difference,) = admin.session.dictionary.difference(dictionary)
    assert "row-level security of table doc" in difference


def test_a_reader_that_lacks_policies_finds_no_tables(admin):
    packed = dictionary_to_wire(admin.session.dictionary)
    assert "tables" not in packed
    assert dictionary_from_wire(Dictionary, packed).policies == admin.session.dictionary.policies


@pytest.fixture
def members(admin):
    for sql in (
        "CREATE COLLATION ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
        "CREATE TABLE member (tenant int, mail text COLLATE ci, code char(6), name text, at timestamp) PARTITION BY RANGE (at)",
        "CREATE TABLE past PARTITION OF member FOR VALUES FROM (MINVALUE) TO ('2000-01-01')",
        "CREATE TABLE recent PARTITION OF member FOR VALUES FROM ('2000-01-01') TO (MAXVALUE)",
        *(f"CREATE INDEX ON member ({column})" for column in ("mail", "code", "name")),
        "INSERT INTO member SELECT g % 2, 'M' || g / 2, g / 2, g / 2, '2020-01-01' FROM generate_series(1, 600) g",
        "GRANT ALL ON member TO ann",
        "ALTER TABLE member ENABLE ROW LEVEL SECURITY",
        f"CREATE POLICY own ON member USING ({TENANT})",
    ):
        admin.execute(sql)


@pytest.mark.usefixtures("members")
def test_comparisons_that_cannot_fail_use_indexes(ann):
    for condition in (
        "mail = 'm77'",
        "mail IN ('m77', 'x')",
        "code = '77'",
        "starts_with(name, '77')",
        "(tableoid, ctid) IN (SELECT tableoid, ctid FROM member WHERE name = '77')",
    ):
        query = f"SELECT tenant, mail FROM member WHERE {condition}"
        assert rows(ann, query) == [(1, "M77")]
        assert "Seq Scan" not in str(rows(ann, f"EXPLAIN {query}")), condition


@pytest.mark.usefixtures("members")
def test_a_condition_that_is_not_leakproof_prunes_partitions(ann):
    query = "SELECT count(*) FROM member WHERE at > timestamptz '2010-01-01'"
    assert rows(ann, query) == [(300,)]
    plan = str(rows(ann, f"EXPLAIN {query}"))
    assert "recent" in plan and "past" not in plan
