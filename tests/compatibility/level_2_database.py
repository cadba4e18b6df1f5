"""A small database with the kinds of definitions that the release of feature level 2 added."""

FIRST = [
    "CREATE EXTENSION citext",
    "CREATE EXTENSION btree_gist",
    "CREATE ROLE clerk",
    "CREATE TYPE state AS ENUM ('open', 'done')",
    "CREATE TYPE place AS (floor integer, door text)",
    "CREATE FUNCTION folded(t text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower(t)'",
    """CREATE TABLE stay (
        id integer PRIMARY KEY, unused text, guest citext, code text, at timestamptz, nights int4range, room place,
        note text, EXCLUDE USING gist (lower(note) WITH =, nights WITH &&))""",
    "CREATE UNIQUE INDEX ON stay (((at AT TIME ZONE 'Europe/Berlin')::date))",
    "CREATE UNIQUE INDEX ON stay (folded(code)) WHERE id > 0",
    "CREATE INDEX ON stay USING gin (to_tsvector('english', note))",
    "CREATE TABLE audit (id integer)",
    """CREATE FUNCTION record_stay() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = public, pg_temp
        AS $$BEGIN INSERT INTO audit VALUES (NEW.id); RETURN NEW; END$$""",
    "CREATE TRIGGER recorded AFTER INSERT ON stay FOR EACH ROW EXECUTE FUNCTION record_stay()",
    "GRANT INSERT ON stay TO clerk",
    """INSERT INTO stay SELECT g, '', 'Guest' || g, 'C' || g, timestamptz '2024-01-01 12:00Z' + g * interval '1 day',
        int4range(g, g + 1), ROW(g, 'open')::place, 'running' FROM generate_series(1, 300) g""",
    "CREATE LOCAL TABLE draft (id integer PRIMARY KEY, unused text, state state)",
    "INSERT INTO draft VALUES (1, 'x', 'done')",
]
SECOND = [
    "ALTER TABLE stay DROP unused",
    "ALTER TABLE draft DROP unused, ADD size integer DEFAULT 7",
    "ALTER TYPE state ADD VALUE 'held' BEFORE 'done'",
    "ALTER TYPE state RENAME VALUE 'done' TO 'closed'",
    "UPDATE stay SET code = 'D1', note = 'walked' WHERE id = 1",
    "DELETE FROM stay WHERE id = 2",
    "CREATE MATERIALIZED VIEW stays AS SELECT count(*) FROM stay",
]
PROBES = [
    "SELECT count(*), sum((room).floor) FROM stay",
    "SELECT code, room::text FROM stay WHERE guest = 'GUEST3'",
    "SELECT id FROM stay WHERE to_tsvector('english', note) @@ 'walk'",
    "SELECT id FROM stay WHERE (at AT TIME ZONE 'Europe/Berlin')::date = '2024-01-05'",
    "TABLE stays",
    "TABLE draft",
    "INSERT INTO stay (id, code) VALUES (400, 'd1')",
    "INSERT INTO stay (id, at) VALUES (400, '2024-01-05 01:00Z')",
    "INSERT INTO stay (id, note, nights) VALUES (400, 'Running', '[5,7)')",
    "SET LOCAL ROLE clerk; TABLE audit",
]
"""Scripts whose rows or errors a sample records."""
