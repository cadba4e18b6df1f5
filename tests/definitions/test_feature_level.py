"""DDL that the release rejects waits until all members are upgraded. Other DDL is stored as the release stores it."""

import json

import pytest
import released

import exdbsql
import loopback
from exdbsql.engine.query.definitions.new_expressions import new_expression
from exdbsql.engine.query.functions.old_functions import ADDED
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.schema.ddl.features import new_feature
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.model.dictionary import Dictionary, dictionary_to_wire
from exdbsql.schema.types import codec

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY CHECK (id > 0), up int REFERENCES t, a int NOT NULL, b text, at timestamp);
CREATE UNIQUE INDEX i ON t (a); CREATE SEQUENCE s; CREATE VIEW v AS SELECT id FROM t;
CREATE TYPE e1 AS ENUM ('a'); CREATE TABLE t1 (a e1 DEFAULT 'a'::public.e1);
CREATE TYPE e2 AS ENUM ('a'); CREATE VIEW v2 AS SELECT CAST('a' AS public.e2)::text AS a;
CREATE TYPE e3 AS ENUM ('a'); CREATE TABLE t3 (a e3 CHECK (a = 'a'::public.e3))
"""
OLD = [
    "CREATE TABLE o1 (id int DEFAULT nextval('s') REFERENCES t, date date DEFAULT '2024-01-01', c bpchar(2))",
    "CREATE TABLE IF NOT EXISTS t (id int DEFAULT nextval('s'::regclass))",
    "CREATE VIEW o2 AS SELECT nextval('s'::regclass::text), 't'::regclass AS r, 'date(' AS d",
    "CREATE VIEW o3 AS WITH w AS (SELECT 1), date (x) AS (SELECT 1) SELECT x FROM date",
    "CREATE VIEW o4 AS SELECT x FROM generate_series(1, 2) date (x)",
    "CREATE VIEW o5 AS VALUES (1) UNION VALUES (2)",
    "CREATE INDEX ON t USING hash (b) INCLUDE (a)",
    "COMMENT ON INDEX i IS 'two\nlines'",
]
LOGGED_BY_THE_RELEASE = [
    "CREATE TABLE n1 (id int DEFAULT nextval('s'::regclass))",
    "CREATE TABLE n2 (a int REFERENCES t (a))",
    "CREATE TABLE n3 (c char(1) DEFAULT 'x'::bpchar)",
    "CREATE TABLE n4 (at timestamp DEFAULT CURRENT_TIMESTAMP(0))",
    "CREATE VIEW n5 AS SELECT b ~ similar_to_escape('x') FROM t",
    "CREATE VIEW n6 AS SELECT CAST(b AS bpchar) FROM t",
    "CREATE VIEW n7 AS SELECT nextval(CAST('s' AS regclass))",
    *(f"ALTER TYPE e{i} RENAME TO renamed{i}" for i in (1, 2, 3)),
    "CREATE VIEW n11 AS SELECT @ a AS a FROM t",
    "CREATE VIEW n8 AS SELECT N'x'",
    "ALTER TABLE t ALTER b SET DEFAULT N'x'",
    "CREATE INDEX ON t (date(at))",
    "CREATE UNIQUE INDEX ON t (lower(b), date(at))",
    "CREATE VIEW x1 AS SELECT at > 'today' FROM t",
    "CREATE TABLE x2 (d date DEFAULT CAST('now' AS date))",
    "CREATE VIEW x3 AS SELECT DISTINCT date(at) FROM t",
    "CREATE VIEW x4 AS SELECT pg_catalog.date(at) FROM t",
    "CREATE VIEW x5 AS SELECT set_config('a.b', b, true) FROM t",
    "CREATE VIEW x6 AS SELECT like_escape(b, '!') FROM t",
    "CREATE VIEW x7 AS SELECT b LIKE ANY (SELECT b FROM t) FROM t",
    "COMMENT ON COLUMN v.id IS 'x'",
    "COMMENT ON INDEX t_pkey IS 'x'",
]
NEW = [
    *LOGGED_BY_THE_RELEASE,
    "ALTER TABLE t ADD CHECK (abs(a) > 0) NOT VALID",
    "ALTER TABLE t ALTER a ADD GENERATED ALWAYS AS IDENTITY",
    "CREATE TABLE n9 (a int) WITH (fillfactor = 50)",
    "CREATE INDEX ON t (b text_pattern_ops)",
    "CREATE TABLE n12 (c bpchar)",
    "CREATE VIEW n10 AS VALUES (1)",
    "COMMENT ON TABLE t IS 'two'\n'parts'",
]
APPLY = """
import json
from exdbsql.schema import codec
from exdbsql.schema import dictionary
connection = exdbsql.connect()
connection.autocommit = True
failed = []
for text in sys.argv[1:]:
    try:
        connection.execute(text)
    except exdbsql.Error:
        failed.append(text)
made = connection.session.dictionary
print(json.dumps([failed, made.digest(), codec.pack(dictionary.dictionary_to_wire(made)).hex()]))
"""


def without_references(dictionary):
    """The wire form without the key that the release ignores."""
    return {key: value for key, value in dictionary_to_wire(dictionary).items() if key != "references"}


def test_exactly_the_statements_that_the_release_rejects_need_the_level():
    before = Dictionary().with_all(parse_ddl(SCHEMA))
    failed, digest, packed = json.loads(released.run(APPLY, *SCHEMA.split(";"), *OLD, *NEW))
    assert failed == NEW
    gated = [text for text in OLD + NEW if new_feature(text, before) or new_expression(parse_ddl(text)[0], before)]
    assert gated == NEW
    after = before.with_all(parse_ddl(";".join(OLD)))
    assert (after.digest(), codec.pack(without_references(after)).hex()) == (digest, packed)


def test_functions_that_the_release_lacks_are_listed():
    known = released.run("from exdbsql.engine.query.functions import FUNCTIONS; print(*FUNCTIONS)").split()
    at_level_1 = {
        name for name, overloads in REGISTRY.functions.items() if not all(one.is_level_2 for one in overloads)
    }
    assert at_level_1 - {*known, "row_to_json"} == ADDED  # the release binds row_to_json without a signature


@pytest.fixture
def cluster(tmp_path):
    nodes = released.MixedCluster(tmp_path)
    yield nodes
    nodes.stop()


@pytest.mark.soak
def test_beside_a_released_node(cluster):
    cluster.initialize(loopback.free_ports(6).start, SCHEMA, is_disk=True)
    cluster.upgraded = {0, 1}
    cluster.start_all()
    with cluster.connect(2) as old:
        for text in LOGGED_BY_THE_RELEASE:
            with pytest.raises(exdbsql.Error):
                old.execute(text)
    with cluster.connect(0) as new:
        for text in OLD:
            new.execute(text)
        for new.autocommit in (True, False):
            for text in NEW:
                with pytest.raises(exdbsql.NotSupportedError, match="requires feature level 1"):
                    new.execute(text)
                new.rollback()
    cluster.upgrade(2)
    with cluster.connect(2) as upgraded:
        for text in NEW:  # A table would already exist if the replay had accepted a rejected entry.
            upgraded.execute(text)
    for node in range(3):
        with cluster.connect(node) as connection:
            connection.execute(f"CREATE TABLE caught_up{node} (a int)")
            connection.execute("INSERT INTO n1 DEFAULT VALUES")
            assert connection.execute("SELECT count(*) FROM n1").fetchall() == [(node + 1,)]
