"""What the standalone and cluster samples contain, and the scripts whose answers they store.

A sample is written in three parts: `first`, a checkpoint, `second`, the backup, and `third`. The lagging member of a
cluster misses the third part. Each part has its own copy of the `traps`.
"""

import level_2_database as level_2
import level_3_database as level_3
import level_4_database as level_4
import sample_database as level_0
from frozen import Attempt

SCHEMA = f"""{level_0.SCHEMA}
CREATE TABLE event (id integer PRIMARY KEY, note text);
CREATE TABLE seat (id integer PRIMARY KEY, holder text UNIQUE);
CREATE VIEW startup_pairs AS SELECT count(*) AS n FROM heap a JOIN heap b;
CREATE VIEW startup_match AS SELECT name, name ~ 'p' || 'q' AS m FROM item;
"""
"""The start-up schema. Today's SQL refuses one of its views, and reads the other differently."""

LEVEL_5_FIRST = [
    "CREATE TEXT SEARCH CONFIGURATION plain_words (COPY = simple)",
    "CREATE TABLE device (id integer PRIMARY KEY, mac macaddr, cost money, spec xml, slots integer[])",
    "INSERT INTO device VALUES (1, '08:00:2b:01:02:03', 12.5, '<a>b</a>', '[0:1]={4,5}')",
    "CREATE DISTRIBUTED TABLE card (id integer PRIMARY KEY, a text, b text) WITH (on_conflict = 'newest_column')",
    "INSERT INTO card VALUES (1, 'a', 'b')",
]
LEVEL_5_SECOND = [
    "UPDATE device SET slots[-1] = 3",
    "UPDATE card SET b = 'c'",
    "CREATE INDEX ON device USING gin (to_tsvector('plain_words', id::text))",
]
LEVEL_5_PROBES = [
    "SELECT mac::text, cost::text, spec::text, slots::text FROM device",
    "SELECT id FROM device WHERE to_tsvector('plain_words', id::text) @@ '1'",
    "TABLE card",
]


def tables(*names):
    return [f"SELECT * FROM {name}" for name in names]


FIRST = {0: level_0.FIRST, 2: level_2.FIRST, 3: level_3.FIRST, 4: level_4.FIRST, 5: LEVEL_5_FIRST}
SECOND = {0: level_0.SECOND, 2: level_2.SECOND, 3: level_3.SECOND, 4: level_4.SECOND, 5: LEVEL_5_SECOND}
PROBES = {
    0: [
        *tables(*level_0.TABLES, "event", "seat", "startup_pairs", "startup_match"),
        "INSERT INTO item (name) VALUES ('empty')",
        "INSERT INTO part VALUES (3, 1)",
        "UPDATE item SET small = 0",
        "INSERT INTO item (name, small) VALUES ('new', 5) RETURNING id > 3, big > 102, twice",
    ],
    2: [
        *level_2.PROBES,
        "SELECT id, guest::text, code, at, nights::text, room::text, note FROM stay",
        """SET LOCAL ROLE clerk; INSERT INTO stay (id, code) VALUES (400, 'c1'); RESET ROLE;
            SELECT count(*), max(id) FROM audit""",
    ],
    3: [
        *level_3.PROBES,
        *tables("sale", "remark"),
        "SELECT id, name, path::text, open::text, doc::text, sale, size FROM shelf",
    ],
    4: [*level_4.PROBES, "SELECT id, at::text, grade, twice, loads::text FROM depot"],
    5: LEVEL_5_PROBES,
}
NODE_LOCAL = ("own", "spread", "draft", "supply", "card")

CREATE_SLOT = "SELECT pg_create_logical_replication_slot('events', 'wal2json')"


def between(parts, lowest, highest):
    return [one for level, part in parts.items() if lowest <= level <= highest for one in part]


def traps(name):
    """Statements whose outcome or meaning depends on the release, in tables and views that end with `name`."""
    return [
        # Below level 4, the key compares with its padding. Today's certification would abort this row.
        f"CREATE TABLE code_{name} (id text PRIMARY KEY)",
        f"CREATE TABLE coded_{name} (id integer PRIMARY KEY, code char(3) REFERENCES code_{name})",
        f"INSERT INTO code_{name} VALUES ('a  '), ('abc')",
        Attempt(f"INSERT INTO coded_{name} VALUES (1, 'a')"),
        f"INSERT INTO coded_{name} VALUES (2, 'abc')",
        # Lenient text
        f"CREATE TABLE text_{name} (id integer PRIMARY KEY, a integer, s text)",
        f"INSERT INTO text_{name} VALUES (1, NULL, 'ab'), (2, 5, 'bc'), (3, 6, 'd'), (4, 7, '1')",
        Attempt(f"CREATE VIEW fallback_{name} AS SELECT id, a ?? 7 AS n FROM text_{name}"),
        Attempt(f"ALTER TABLE text_{name} ADD g integer GENERATED ALWAYS AS (a ?? 7) STORED"),
        f"CREATE VIEW pairs_{name} AS SELECT x.id, y.id AS other FROM text_{name} x JOIN text_{name} y",
        f"CREATE VIEW match_{name} AS SELECT id, s ~ 'b' || 'c' AS m FROM text_{name}",
        f"ALTER TABLE text_{name} ADD m text GENERATED ALWAYS AS (s ~ 'b' || 'c') STORED",
        # 0.1.x computes other values.
        f"ALTER TABLE text_{name} ADD is_digit boolean GENERATED ALWAYS AS (s SIMILAR TO '\\d') STORED",
        f"INSERT INTO text_{name} (id, s) VALUES (5, 'abc')",
        # 0.1.x logs these statements, and rejects them when it applies the entry.
        Attempt(f"CREATE VIEW locking_{name} AS SELECT 1 AS n FROM code_{name} FOR UPDATE"),
        Attempt(f"ALTER TABLE code_{name} ADD CHECK (z > 0), ADD z integer"),
        # DDL and rows in one transaction
        "BEGIN",
        f"CREATE TABLE mixed_{name} (id serial PRIMARY KEY)",
        f"INSERT INTO mixed_{name} DEFAULT VALUES",
        f"INSERT INTO event SELECT count(*) + 1, '{name}' FROM event",
        f"INSERT INTO event SELECT count(*) + 1, '{name}' FROM event",
        "COMMIT",
        f"UPDATE event SET note = upper(note) WHERE note = '{name}'",
    ]


def trap_probes(name):
    return [
        *tables(*(f"{one}_{name}" for one in ("code", "coded", "text", "fallback", "pairs", "match", "locking"))),
        f"INSERT INTO text_{name} (id, s) VALUES (9, 'ab') RETURNING *",
        f"INSERT INTO mixed_{name} DEFAULT VALUES; SELECT count(*), min(id) FROM mixed_{name}",
    ]


IN_DOUBT = [
    "CREATE LOCAL TABLE doubt_local (id integer PRIMARY KEY)",
    "INSERT INTO doubt_local VALUES (99)",
    "INSERT INTO doubt_own VALUES (99)",
    "INSERT INTO doubt_code VALUES ('abc'), ('a  '), ('only the leader has this')",
    "INSERT INTO doubt VALUES (99, '{code}')",
]
"""A transaction whose entry only the leader has stored. Below level 4, `code` is one that needs the padding."""
BEFORE_DOUBT = [
    "CREATE LOCAL TABLE doubt_own (id integer PRIMARY KEY)",
    "CREATE TABLE doubt_code (id text PRIMARY KEY)",
    "CREATE TABLE doubt (id integer PRIMARY KEY, code char(3) REFERENCES doubt_code)",
]
DOUBT_PROBES = tables("doubt", "doubt_code", "doubt_own", "doubt_local")
