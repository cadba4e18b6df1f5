"""Random privileges on columns and tables give the same results, errors and catalogs as in PostgreSQL."""

import re
import uuid
from random import Random

import psycopg
import pytest

SCHEMA = """
CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE crew ROLE ann;
DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO PUBLIC;
CREATE TABLE t (a int CONSTRAINT t_a PRIMARY KEY DEFAULT 7, b int CONSTRAINT t_b UNIQUE, c int);
CREATE TABLE s (a int PRIMARY KEY DEFAULT 7, b int, c int);
CREATE TABLE p (a int PRIMARY KEY DEFAULT 7, b int, c int) PARTITION BY LIST (a);
CREATE TABLE leaf (c int, b int, a int NOT NULL DEFAULT 7);
ALTER TABLE p ATTACH PARTITION leaf DEFAULT;
INSERT INTO t VALUES (1, 2, 3); INSERT INTO s TABLE t; INSERT INTO p TABLE t; ANALYZE t, s;
ALTER TABLE s ENABLE ROW LEVEL SECURITY; CREATE POLICY y ON s USING (c IS DISTINCT FROM 99);
CREATE VIEW v (a, b, c) AS SELECT a, c, b FROM t;
CREATE VIEW w WITH (security_invoker) AS SELECT a, c AS b, b AS c FROM v;
CREATE VIEW fired AS TABLE t;
CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER g INSTEAD OF INSERT OR UPDATE OR DELETE ON fired FOR EACH ROW EXECUTE FUNCTION skip();
CREATE VIEW narrow WITH (security_invoker) AS SELECT c AS x FROM t WHERE b > 0;
GRANT ALL ON narrow TO PUBLIC;
ALTER VIEW v OWNER TO bob;
CREATE FUNCTION inlined() RETURNS TABLE (x int, y int) STABLE LANGUAGE sql AS 'SELECT a, c FROM t';
CREATE FUNCTION shared() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT b FROM t); END';
CREATE FUNCTION definer() RETURNS int SECURITY DEFINER RETURN shared();
ALTER FUNCTION definer OWNER TO bob;
CREATE FUNCTION of_row(t) RETURNS int RETURN 1
"""
GRANTS = [
    *["GRANT {privilege} ({x}) ON {r} TO {role}", "GRANT {privilege} ({x}, {y}), SELECT ({z}) ON {r} TO {role}"] * 3,
    "GRANT ALL ({x}) ON {r} TO PUBLIC",
    "GRANT DELETE, SELECT ({x}) ON {r} TO {role}",
    "GRANT {privilege} ON {r} TO {role}",
    "GRANT ALL ({x}, {y}) ON {r} TO bob WITH GRANT OPTION",
    "SET ROLE bob; GRANT {privilege} ({x}) ON {r} TO ann; RESET ROLE",
    "REVOKE GRANT OPTION FOR ALL ({x}) ON {t} FROM bob CASCADE",
    "REVOKE {privilege} ({x}) ON {r} FROM {role}",
    "REVOKE {privilege} ON {r} FROM {role}, PUBLIC",
    "REVOKE ALL ON {r} FROM {role} CASCADE",
]
STATEMENTS = """
SELECT {x} FROM {r}
SELECT count(*) FROM {r}
SELECT count(r.*) FROM {r} r
SELECT * FROM {r}
SELECT 1 FROM (TABLE {r}) r
SELECT EXISTS (SELECT * FROM {r})
SELECT r IS NULL FROM {r} r
SELECT to_json(r)::text FROM {r} r
SELECT (r.*)::text FROM {r} r
SELECT t.of_row FROM t
SELECT {x} FROM {r} r (c, a, b)
SELECT 1 FROM {r} ORDER BY {x}
SELECT {x} AS {y} FROM {r} ORDER BY {y}
SELECT 1 FROM {r} GROUP BY {x} HAVING max({y}) > 0
SELECT rank() OVER (PARTITION BY {x}) FROM {r}
SELECT (SELECT r.{x}) FROM {r} r, generate_series(1, {y})
WITH q AS (SELECT {x} FROM {r}) SELECT 1 FROM q
SELECT 1 FROM {r} r JOIN {t} q USING ({x})
SELECT 1 FROM {r} NATURAL FULL JOIN (SELECT 1 AS {x}) q
SELECT j.{x} FROM ({r} CROSS JOIN (SELECT 1 AS n) q) j
SELECT j::text FROM ({r} CROSS JOIN (SELECT 1 AS n) q) j
SELECT {x} FROM (SELECT 1) q LEFT JOIN {r} ON true
SELECT tableoid > 0 FROM {t}
SELECT 1 FROM t WHERE ctid IN (SELECT ctid FROM t)
SELECT {x} FROM {r} FOR UPDATE
SELECT x FROM inlined()
SELECT shared()
SELECT definer()
TABLE narrow
UPDATE narrow SET x = 5
UPDATE narrow SET x = x
INSERT INTO {r} DEFAULT VALUES
INSERT INTO {r} VALUES (5)
INSERT INTO {r} VALUES (5, DEFAULT), (6, DEFAULT)
INSERT INTO {r} SELECT 5, {x} + 5 FROM {t}
INSERT INTO {r} ({x}) VALUES (5) RETURNING {y}
INSERT INTO {r} ({x}) VALUES (5) RETURNING *
INSERT INTO {t} (a) VALUES (1) ON CONFLICT DO NOTHING
INSERT INTO {t} ({x}) VALUES (1) ON CONFLICT (a) DO NOTHING
INSERT INTO t ({x}) VALUES (2) ON CONFLICT ON CONSTRAINT t_b DO NOTHING
INSERT INTO {t} (a) VALUES (1) ON CONFLICT (a) DO UPDATE SET c = excluded.{x}
INSERT INTO v (a) VALUES (1) ON CONFLICT (a) DO UPDATE SET {x} = v.{y}
UPDATE {r} SET {x} = 5
UPDATE {r} SET {x} = {y}
UPDATE {r} SET ({x}, {y}) = (5, 6) WHERE {z} > 0
UPDATE {r} r SET {x} = 5 FROM {t} q RETURNING q.{y}
UPDATE {r} r SET {x} = 5 RETURNING r::text
WITH q AS (UPDATE {r} SET {x} = DEFAULT RETURNING {y}) SELECT 1
DELETE FROM {r}
DELETE FROM {r} WHERE {x} = 1 RETURNING {y}
MERGE INTO {t} USING (SELECT 1 AS n) q ON {x} = n WHEN MATCHED THEN UPDATE SET {y} = 5
MERGE INTO {t} USING (SELECT 5 AS n) q ON false WHEN NOT MATCHED THEN INSERT ({x}) VALUES (n)
MERGE INTO {t} USING (SELECT 5 AS n) q ON false WHEN NOT MATCHED THEN INSERT VALUES (n, n)
MERGE INTO {t} USING (SELECT 1) q ON true WHEN MATCHED AND {x} > 0 THEN DELETE
MERGE INTO {t} USING (SELECT 1) q ON true WHEN MATCHED THEN DO NOTHING
COPY t ({x}) TO STDOUT
COPY t TO STDOUT
COPY t ({x}) FROM STDIN
COPY t FROM STDIN
LOCK {t} IN ROW EXCLUSIVE MODE
CREATE TABLE made (LIKE {t})
CREATE TABLE made AS SELECT {x} FROM {r}
CREATE MATERIALIZED VIEW made AS SELECT {x} FROM {r}
CREATE TABLE made (n int REFERENCES {t})
CREATE TABLE made (n int REFERENCES t (b))
SELECT tablename, attname FROM pg_stats WHERE tablename IN ('t', 's')
SELECT has_column_privilege('{r}', '{x}', '{privilege}'), has_column_privilege('{r}', 'a', 'UPDATE WITH GRANT OPTION')
SELECT n, has_column_privilege('{role}', '{t}'::regclass, n::int2, '{privilege}') FROM generate_series(-7, 4) n
SELECT has_any_column_privilege('{r}', '{privilege}'), has_table_privilege('{r}', '{privilege}')
SELECT attname, unnest(attacl)::text FROM pg_attribute WHERE attrelid = '{r}'::regclass
SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'
SELECT column_name FROM information_schema.columns WHERE table_name = '{r}'
SELECT column_name FROM information_schema.key_column_usage WHERE table_name = '{t}'
SELECT grantee, privilege_type FROM information_schema.table_privileges WHERE table_name = '{r}'
SELECT grantee, column_name, privilege_type FROM information_schema.column_privileges WHERE table_name = '{t}'
""".strip().splitlines()


def filled(template, rng):
    x, y, z = rng.sample("abc", 3)
    tables = ["t", "t", "s", "p", "leaf"]
    return template.format(
        x=x, y=y, z=z, t=rng.choice(tables), r=rng.choice([*tables, "v", "w", "fired"]),
        role=rng.choice(["ann", "bob", "crew"]), privilege=rng.choice(["SELECT", "INSERT", "UPDATE", "REFERENCES"]),
    )  # fmt: skip


def outcome(con, sql, role=None):
    """The rows or the SQLSTATE. The statement of a role is rolled back."""
    try:
        with con.transaction(force_rollback=role is not None), con.cursor() as cursor:
            cursor.execute(f"SET LOCAL ROLE {role or 'NONE'}")
            if sql.startswith("COPY"):
                with cursor.copy(sql) as copy:
                    return list(copy.rows()) if "STDOUT" in sql else []
            rows = cursor.fetchall() if cursor.execute(sql, prepare=False).description else ()
            return sorted(str(row).replace(con.info.user, "exdb") for row in rows)
    except psycopg.Error as error:
        return error.sqlstate


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 8))])
def test_random_privileges_match_postgresql(ours, theirs, seed):
    rng, suffix, differences, refused = Random(seed), uuid.uuid4().hex[:8], [], []

    def unique(text):
        return re.sub(r"\b(ann|bob|crew)\b", rf"\1_{suffix}", text)

    def compare(sql, role=None):
        found, expected = (outcome(con, unique(sql), role and unique(role)) for con in (ours, theirs))
        differences.extend([f"{role}> {sql}: {found}, not {expected}"] * (found != expected))
        refused.append(expected == "42501")

    with theirs.transaction(force_rollback=True):
        for con in (ours, theirs):
            con.execute(unique(SCHEMA))
        for _ in range(6):
            for template in rng.choices(GRANTS, k=20):
                compare(filled(template, rng))
            for sql in (filled(template, rng) for template in STATEMENTS):
                compare(sql, "ann")
                compare(sql, "bob")
    assert not differences, "\n".join(differences)
    assert 0.1 < sum(refused) / len(refused) < 0.9
