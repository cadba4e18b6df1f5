"""A small database with the kinds of definitions and stored forms that the release of feature level 3 added."""

FIRST = [
    "CREATE EXTENSION ltree",
    "CREATE ROLE north",
    "CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
    "CREATE TYPE hours AS RANGE (subtype = time)",
    "CREATE TABLE sale (id integer PRIMARY KEY, tenant text, amount numeric(8, 2)) PARTITION BY RANGE (id)",
    "CREATE TABLE old_sale PARTITION OF sale FOR VALUES FROM (1) TO (101) WITH (storage = disk)",
    "CREATE TABLE new_sale (amount numeric(8, 2), tenant text, id integer PRIMARY KEY)",
    "INSERT INTO sale SELECT g, (ARRAY['north', 'south'])[g % 2 + 1], g / 4.0 FROM generate_series(1, 100) g",
    "ALTER TABLE sale ENABLE ROW LEVEL SECURITY",
    "CREATE POLICY own_rows ON sale USING (tenant = current_user)",
    "GRANT SELECT, INSERT ON sale TO north",
    """CREATE TABLE shelf (
        id serial PRIMARY KEY, unused text, name text COLLATE caseless UNIQUE, path ltree, open hours, doc jsonb,
        sale integer REFERENCES sale) WITH (storage = disk)""",
    "CREATE INDEX ON shelf USING gin (doc)",
    """INSERT INTO shelf (name, path, open, doc, sale)
        SELECT 'Shelf' || g, ('a.b' || g)::ltree, '[8:00,9:00)', jsonb_build_object('n', g), 1
        FROM generate_series(1, 300) g""",
    "CREATE TABLE remark (note text) WITH (storage = disk)",
    "INSERT INTO remark VALUES ('same'), ('same')",
    "CREATE VIEW short_remark AS SELECT note FROM remark WHERE length(note) < 5 WITH CHECK OPTION",
    "SELECT lo_from_bytea(4711, 'large'), txid_current()",
]
SECOND = [
    "ALTER TABLE sale ATTACH PARTITION new_sale FOR VALUES FROM (101) TO (201)",
    "UPDATE sale SET id = 102 WHERE id = 2",
    "ALTER TABLE shelf DROP unused, ADD size integer DEFAULT 7",
    "UPDATE shelf SET doc = '{\"n\": 5}', size = 8 WHERE name = 'SHELF1'",
    "DELETE FROM shelf WHERE name = 'shelf2'",
    "INSERT INTO short_remark VALUES ('same')",
    "SELECT lo_put(4711, 5, 'r')",
]
PROBES = [
    "SELECT count(*), sum(amount)::text FROM sale",
    "SELECT id, tenant FROM new_sale",
    "SET LOCAL ROLE north; SELECT count(*) FROM sale",
    "SELECT count(*), sum(size) FROM shelf WHERE path <@ 'a' AND open @> time '8:30'",
    "SELECT name FROM shelf WHERE doc @> '{\"n\": 5}' ORDER BY id",
    "INSERT INTO shelf DEFAULT VALUES RETURNING id > 300, size",
    "INSERT INTO remark VALUES ('same'); TABLE short_remark",
    "SELECT lo_get(4711)",
    "INSERT INTO sale VALUES (300)",
    "DELETE FROM sale WHERE id = 1",
    "INSERT INTO shelf (name) VALUES ('SHELF3')",
    "INSERT INTO short_remark VALUES ('too long')",
    "SET LOCAL ROLE north; INSERT INTO sale VALUES (150, 'south')",
]
"""Scripts whose rows or errors a sample records."""
