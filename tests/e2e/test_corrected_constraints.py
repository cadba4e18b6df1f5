"""Rows that the release accepted stay, although they violate a constraint whose operators were corrected since."""

import frozen
import pytest

import exdbsql

RULE = "name NOT LIKE ALL (ARRAY['sys%', 'bot%'])"
WRITTEN = [
    f"CREATE TABLE handle (id integer PRIMARY KEY, name text CHECK ({RULE}), code char(3), n integer)",
    "CREATE UNIQUE INDEX early ON handle (n) WHERE code NOT LIKE '%O'",
    "INSERT INTO handle VALUES (1, 'bot7', 'NO', 1), (2, 'sys1', 'NO', 1)",
    "ALTER TABLE handle ADD CHECK (name !~ ALL (ARRAY['^sys', '^bot']))",
    "CREATE UNIQUE INDEX late ON handle ((CASE WHEN code LIKE '%O' THEN id ELSE n END))",
    "BEGIN",
    f"ALTER TABLE handle ADD COLUMN allowed boolean GENERATED ALWAYS AS ({RULE}) STORED",
    "INSERT INTO handle VALUES (3, 'bot8', 'NO', 1)",
    "COMMIT",
    "INSERT INTO handle VALUES (4, 'ann', 'NO', 1)",
]
LOGGED = frozen.ClusterScript("corrected-constraints", "0.1.0", "CREATE TABLE other (id integer);", WRITTEN)
CURRENT = [
    "CREATE TABLE page (path text)",
    "INSERT INTO page VALUES ('a')",
    "ALTER TABLE page ADD CHECK (path NOT LIKE ANY (ARRAY['a', 'b'])); -- the old rules refuse the row",
]


def check(connection):
    connection.autocommit = True
    for condition in ("allowed", "n = 1 AND code NOT LIKE '%O'", "n >= 1 AND code NOT LIKE '%O'"):
        rows = connection.execute(f"SELECT id FROM handle WHERE {condition} ORDER BY id DESC").fetchall()
        assert rows == [(4,), (3,), (2,), (1,)]
    for values, sqlstate in [("5, 'bot9', 'SE', 5", "23514"), ("5, 'bo', 'NO', 1", "23505")]:
        with pytest.raises(exdbsql.IntegrityError) as raised:
            connection.execute(f"INSERT INTO handle VALUES ({values})")
        assert raised.value.sqlstate == sqlstate


@pytest.mark.parametrize(
    "stored", [frozen.Directory("corrected-constraints", "0.1.0", WRITTEN, end=end) for end in ("checkpoint", "kill")]
)
def test_standalone_folder(tmp_path, stored):
    folder = stored.unpack(tmp_path)
    for statements in (CURRENT, ["DELETE FROM handle"]):
        with exdbsql.connect(folder) as connection:
            check(connection)
            for sql in statements:
                connection.execute(sql)


@pytest.mark.slow
def test_cluster_folders(tmp_path):
    with LOGGED.running(tmp_path) as cluster:
        for node in range(3):
            with cluster.connect_consistent(node) as connection:
                check(connection)
        cluster.activate()
        with cluster.connect(2) as connection:
            for sql in CURRENT:
                connection.execute(sql)
