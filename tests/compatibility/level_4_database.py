"""A small database with the kinds of definitions that the release of feature level 4 added.

It also has arrays, checks and derived columns, which keep their meaning although new ones have another.
"""

FIRST = [
    "CREATE ROLE auditor IN ROLE pg_read_all_data",
    "CREATE DOMAIN grade AS integer CHECK (VALUE < 7)",
    """CREATE TABLE depot (
        id integer, at point, grade grade, twice integer GENERATED ALWAYS AS (id * 2), loads integer[] UNIQUE,
        PRIMARY KEY (id) INCLUDE (grade)) WITH (storage = disk)""",
    "INSERT INTO depot (id, at, grade, loads) SELECT g, point(g, 1), 1, ARRAY[g, 0] FROM generate_series(1, 50) g",
    "ALTER TABLE depot REPLICA IDENTITY FULL",
    "GRANT SELECT (id) ON depot TO north",
    "CREATE PUBLICATION depots FOR TABLE depot WHERE (id > 1)",
    "CREATE TABLE shift (day date, at timestamptz, CHECK (day = at::date))",
    "INSERT INTO shift VALUES ('2024-01-01', '2024-01-01 23:00Z')",
    """CREATE DISTRIBUTED TABLE supply (id integer PRIMARY KEY, amount integer NOT NULL)
        WITH (counters = 'amount', strict_conflicts = true)""",
]
SECOND = [
    "INSERT INTO depot (id) VALUES (51)",
    "UPDATE depot SET loads[3] = 5 WHERE id = 51",
    "CREATE TABLE graded AS SELECT grade FROM depot WHERE id = 1",
    "CREATE FUNCTION round(float8, integer) RETURNS float8 RETURN -1",
    "CREATE VIEW rounded AS SELECT round(1.25, 1)::text AS built_in, round(1.25::float8, 1) AS own",
    """CREATE FUNCTION grade_of(n integer) RETURNS integer LANGUAGE plpgsql
        AS $$DECLARE d depot; BEGIN SELECT * INTO d FROM depot WHERE id = n; RETURN d.grade; END$$""",
]
PROBES = [
    "SET LOCAL ROLE auditor; SELECT at::text, twice FROM depot WHERE loads = '{7,0}'",
    "SET LOCAL ROLE north; SELECT count(id) FROM depot",
    "SELECT loads, array_lower(loads, 1) FROM depot WHERE id = 51",
    "SELECT tablename, rowfilter FROM pg_publication_tables",
    "SELECT relreplident FROM pg_class WHERE relname = 'depot'",
    "SET LOCAL TimeZone = 'Asia/Tokyo'; INSERT INTO shift TABLE shift RETURNING day::text",
    "INSERT INTO supply VALUES (1, 2); UPDATE supply SET amount = amount + 1 RETURNING amount",
    "UPDATE graded SET grade = grade + 8 RETURNING grade",
    "SELECT *, grade_of(2) FROM rounded",
    "INSERT INTO depot (id, loads) VALUES (60, '{NULL,NULL,5}')",
    "SET LOCAL ROLE north; SELECT grade FROM depot",
    "SET LOCAL TimeZone = 'Asia/Tokyo'; UPDATE shift SET day = at::date",
]
"""Scripts whose rows or errors a sample records."""
