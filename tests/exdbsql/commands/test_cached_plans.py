"""Random sessions get the same outcomes from a database that keeps its plans and from one that discards them."""

import random
import re
from contextlib import ExitStack, suppress

import pytest
from long_runs import soak_after

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine

PL = "LANGUAGE plpgsql AS"
SETUP = f"""
CREATE ROLE ann
CREATE ROLE bob
CREATE SCHEMA app
GRANT ALL ON SCHEMA app, public TO ann, bob
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO ann, bob
ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO ann, bob
CREATE SEQUENCE s
CREATE TYPE mood AS ENUM ('ok')
CREATE FUNCTION most() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 9'
CREATE FUNCTION f(int) RETURNS int LANGUAGE sql AS 'SELECT $1'
CREATE DOMAIN small AS int CHECK (value < most())
CREATE TYPE pair AS (a small, b text)
CREATE TABLE t AS SELECT id, id AS n FROM generate_series(1, 3) id
ALTER TABLE t ADD PRIMARY KEY (id)
CREATE TABLE u (id int, n int)
CREATE TABLE log (line text)
CREATE TABLE parts (id int) PARTITION BY LIST (id)
CREATE VIEW v AS SELECT id FROM u
CREATE FUNCTION fired() RETURNS trigger {PL} 'BEGIN RETURN new; END'
CREATE TRIGGER early BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fired()
CREATE TRIGGER late AFTER INSERT OR DELETE ON u FOR EACH ROW EXECUTE FUNCTION fired()
"""
BODIES = [
    "DECLARE r t%ROWTYPE; BEGIN SELECT * INTO r FROM t ORDER BY 1; RETURN to_json(r); END",
    "DECLARE r record; BEGIN SELECT * INTO r FROM t ORDER BY 1; RETURN r.n / 2; END",
    "DECLARE x t.n%TYPE := 1.5; BEGIN RETURN x; END",
    "DECLARE x small := 5; BEGIN RETURN x; END",
    "DECLARE p pair; BEGIN SELECT 5, 'b' INTO p; RETURN p; END",
    "DECLARE r record; BEGIN EXECUTE 'SELECT (1, 1)::pair AS p' INTO r; r := r.p; r.a := 5; RETURN r; END",
    "DECLARE m mood; BEGIN RETURN enum_range(m); END",
    "DECLARE x int := 4; BEGIN RETURN sqrt(x); END",
    "DECLARE x int := 2; BEGIN RETURN f(x); END",
    "DECLARE x int := 2; BEGIN RETURN (SELECT max(x / 4) FROM t); END",
    "DECLARE x numeric := 2; BEGIN RETURN (SELECT max(x / 4) FROM t); END",
    "BEGIN RETURN (SELECT max(x / 4) FROM t); END",
    "BEGIN RETURN app.f(1) || current_user; END",
    "BEGIN RETURN extract(epoch FROM '2020-01-02'::timestamptz); END",
    "BEGIN RETURN to_regclass('w') IS NULL; END",
    "BEGIN FOR i IN 1..2 LOOP DROP TABLE IF EXISTS z; CREATE TEMP TABLE z AS TABLE t; END LOOP; RETURN count(*) FROM z; END",
]
CHANGES = f"""
CREATE TABLE <app|pg_temp|public>.<t|u|w> AS SELECT <1|2|7> AS id, <8|8.5> AS n
DROP TABLE <app.t|pg_temp.t|app.u|pg_temp.u|w> CASCADE
ALTER TABLE <t|u> <ADD x int DEFAULT 6|DROP x|ALTER n TYPE numeric|ALTER n TYPE int|ADD x small DEFAULT 5>
ALTER TABLE <t|u> ALTER n <SET DEFAULT f(3)|SET DEFAULT nextval('s')|DROP DEFAULT|SET NOT NULL|DROP NOT NULL>
ALTER TABLE <u RENAME TO w|w RENAME TO u|t RENAME n TO x|t RENAME x TO n>
ALTER TABLE u ADD CONSTRAINT c <CHECK (f(id) != 2)|FOREIGN KEY (id) REFERENCES t ON DELETE CASCADE> NOT VALID
ALTER TABLE u DROP CONSTRAINT c
<CREATE INDEX i ON t (n)|CREATE UNIQUE INDEX i ON u (id)|DROP INDEX i|TRUNCATE u>
<CREATE TABLE one PARTITION OF parts FOR VALUES IN (1)|DROP TABLE one|ALTER TABLE parts DETACH PARTITION one>
ALTER TABLE <t|u|v> OWNER TO <ann|bob|exdb>
ALTER TABLE <t|u> <ENABLE|DISABLE|FORCE|NO FORCE> ROW LEVEL SECURITY
<CREATE|ALTER> POLICY p ON <t|u> TO <ann|bob|public> USING (id = <1|f(1)|(SELECT count(*) FROM parts)>)
DROP POLICY p ON <t|u>
GRANT ALL ON <t|u|v|SEQUENCE s|SCHEMA app|FUNCTION f|FUNCTION most> TO <ann|public>
REVOKE ALL ON <t|u|v|SEQUENCE s|SCHEMA app|FUNCTION f|FUNCTION most> FROM ann, public
<GRANT bob TO ann|REVOKE bob FROM ann|ALTER ROLE ann BYPASSRLS|ALTER ROLE ann NOBYPASSRLS>
CREATE OR REPLACE VIEW v WITH (security_invoker = <on|off>) AS SELECT id FROM <t|u>
CREATE OR REPLACE FUNCTION <app|public>.<f|sqrt>(int) RETURNS int <STABLE|> LANGUAGE sql AS 'SELECT <1|2|most()>'
CREATE OR REPLACE FUNCTION <app|public>.most() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT <3|9>'
CREATE OR REPLACE FUNCTION fired() RETURNS trigger {PL} 'BEGIN INSERT INTO log VALUES (<user|new>); RETURN new; END'
ALTER FUNCTION <f|fired|r0|r8|r12> <SECURITY DEFINER|SECURITY INVOKER|OWNER TO bob|SET search_path = app|RESET ALL>
DROP FUNCTION <app.f|app.most|sqrt(int)> CASCADE
ALTER TABLE <t|u> <ENABLE|DISABLE> TRIGGER USER
<ALTER TYPE mood ADD VALUE 'glad'|CREATE TYPE app.mood AS ENUM ('new')|DROP TYPE app.mood>
ALTER <DOMAIN small ADD CONSTRAINT c CHECK (value != 5)|DOMAIN small DROP CONSTRAINT c>
ALTER TYPE pair <ADD ATTRIBUTE c int|DROP ATTRIBUTE c>
<CREATE SEQUENCE app.s START 500|DROP SEQUENCE app.s|ALTER SEQUENCE s RESTART 100>
SET search_path = <public|app, public|public, app, pg_temp>
SET <TimeZone = 'UTC'|TimeZone = 'Asia/Tokyo'|plpgsql.variable_conflict = use_column>
""".strip().splitlines()
PROBES = """
SELECT * FROM <t|u|v|parts>
SELECT id FROM t WHERE n = 2
INSERT INTO <t|u|parts> (id) VALUES (<1|2>) RETURNING *
DELETE FROM t WHERE id = 2 RETURNING *
DELETE FROM log RETURNING *
SELECT <f(1)|app.f(1)|5::small|NULL::app.mood|nextval('s')|currval('s')|pg_typeof(NULL::mood)::oid>
SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass
SELECT table_schema, table_name FROM information_schema.tables WHERE table_name IN ('t', 'u', 'w')
SELECT has_table_privilege(current_user, 't', 'SELECT')
""".strip().splitlines()


def steps(rng, count):
    """Pairs of a session and a statement. A few probes repeat, so that they meet plans from before each change."""

    def choose(templates):
        return re.sub(r"<(\S[^<>]*)>", lambda found: rng.choice(found[1].split("|")), rng.choice(templates))

    probes = [choose(PROBES) for _ in range(7)] + [f"SELECT r{at}()" for at in rng.sample(range(len(BODIES)), 5)]
    for _ in range(count):
        author, end = rng.randrange(2), rng.choice([None, None, "COMMIT", "ROLLBACK"])
        script = ["RESET ROLE", *["BEGIN"] * bool(end)]
        for sql in [*(choose(CHANGES) for _ in range(3)), choose(["SET ROLE <ann|ann|exdb>"]), *probes]:
            script += ["SAVEPOINT attempt", sql] if end else [sql]
        yield from ((author, sql) for sql in script)
        yield from ((1 - author, sql) for sql in probes if sql.startswith("SELECT"))
        if end:
            yield author, end


def outcome(con, sql):
    try:
        cursor = con.execute(sql)
        return cursor.description and (repr(cursor.description), sorted(map(repr, cursor.fetchall())))
    except exdbsql.DatabaseError as error:
        with suppress(exdbsql.DatabaseError):  # outside a transaction
            con.execute("ROLLBACK TO attempt")
        return error.sqlstate, error.message


@pytest.mark.slow
@pytest.mark.parametrize("seed", soak_after(2, range(20)))
def test_cached_plans_agree_with_fresh_ones(seed):
    with ExitStack() as stack:
        databases = [stack.enter_context(Database(name, Engine(exdbsql.Dictionary()))) for name in ("cached", "fresh")]
        cached, fresh = ([stack.enter_context(one.connect()) for _ in range(2)] for one in databases)
        for con in (*cached, *fresh):
            con.autocommit = True
        routines = [f"CREATE FUNCTION r{at}() RETURNS text {PL} $${body}$$" for at, body in enumerate(BODIES)]
        for sql in (*SETUP.strip().splitlines(), *routines):
            cached[0].execute(sql)
            fresh[0].execute(sql)
        for session, sql in steps(random.Random(seed), 30):
            print(session, sql)
            databases[1].statements.forget_plans()
            fresh[session].execute("DISCARD PLANS")
            assert outcome(cached[session], sql) == outcome(fresh[session], sql), sql
