"""``xmin`` and the other system columns of catalogs."""

import pytest

from exdbsql.schema.catalogs.declarations import relations_in

from .test_system_functions import OBJECTS, outcome


@pytest.mark.slow
def test_each_table_has_them(ours):
    ours.execute(f"{OBJECTS}; GRANT SELECT ON s.v TO PUBLIC; SELECT lo_from_bytea(0, 'x')")
    ours.execute('INSERT INTO s."T" (c) VALUES (1), (1)')
    for name in (one.name for one in relations_in("pg_catalog").values() if one.kind == "table"):
        rows = ours.execute(f"SELECT ctid, xmin, xmax, cmin, cmax FROM {name}").fetchall()
        assert len({row[0] for row in rows}) == len(rows), name
        assert all(int(row[1]) > 2 and row[2:] == ("0", "0", "0") for row in rows), name


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("row", "change"),
    [
        ("pg_class WHERE relname = 'T'", 'ALTER TABLE s."T" ADD z int'),
        ("pg_attribute WHERE attname = 'e'", 'ALTER TABLE s."T" ALTER e TYPE text'),
        ("pg_proc WHERE proname = 'f'", "CREATE OR REPLACE FUNCTION s.f(int, text[], s.d) RETURNS int RETURN 2"),
        ("pg_policy", 'ALTER POLICY p ON s."T" USING (s.f(a, g, b) = 1)'),
        ("pg_rewrite WHERE ev_class = 's.v'::regclass", 'CREATE OR REPLACE VIEW s.v AS SELECT a FROM s."T" LIMIT 1'),
    ],
)
def test_xmin_changes_only_with_the_definition(ours, row, change):
    ours.execute(OBJECTS)
    (before,) = outcome(ours, query := f"SELECT xmin FROM {row}")
    ours.execute('INSERT INTO s."T" DEFAULT VALUES; CREATE TABLE other (); SELECT txid_current(); SET search_path = s')
    assert outcome(ours, f"{query} GROUP BY ctid, xmin") == [before]
    ours.execute(change)
    (after,) = outcome(ours, query)
    assert after != before
    ours.execute("RESET search_path")
    assert outcome(ours, query) == [after]


def test_uses(ours):
    for query, expected in {
        "SELECT c.xmin, c.ctid, c.xmax FROM (SELECT) s LEFT JOIN pg_class c ON c.oid = 1": [(None, None, None)],
        "SELECT bool_and(a.xmin = b.xmin) FROM pg_am a JOIN pg_am b USING (oid)": [(True,)],
        "SELECT amname FROM pg_am WHERE ctid = (SELECT ctid FROM pg_am WHERE oid = 2)": [("heap",)],
        "SELECT xmin FROM pg_replication_slots, pg_am": [],
        "SELECT xmin FROM pg_class, pg_am": "42702",
        "SELECT xmin FROM pg_tables": "42703",
        "SELECT relname FROM pg_class WHERE age(xmin) < 10": "0A000",
        "SELECT max(xmin::text::bigint) FROM pg_proc": "0A000",
        "CREATE ROLE guest; SET ROLE guest; SELECT xmin FROM pg_authid": "42501",
    }.items():
        assert outcome(ours, query) == expected, query


def test_they_hide_no_outer_column_or_variable(ours):
    ours.execute("""CREATE TABLE extent AS SELECT 5 AS xmin, 6 AS cmax;
        CREATE FUNCTION f(xmax int) RETURNS int LANGUAGE sql AS 'SELECT xmax FROM pg_am';
        CREATE FUNCTION g(cmin int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN max(cmin) FROM pg_am; END'""")
    assert outcome(ours, "SELECT (SELECT xmin + cmax FROM pg_am LIMIT 1), f(1), g(2) FROM extent") == [(11, 1, 2)]
    assert outcome(ours, "SELECT (SELECT a.cmax FROM pg_am a LIMIT 1) FROM extent") == [("0",)]
