"""Release 0.3.0 stops at a commit that updates all rows and changes their type. Its directories open whole."""

import frozen
import pytest

import exdbsql

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY, zip int); INSERT INTO t VALUES (1, 10);"
MIGRATION = "BEGIN", "UPDATE t SET zip = zip + 1", "ALTER TABLE t ALTER zip TYPE text", "COMMIT"
STATEMENTS = [*SCHEMA.split(";")[:2], *MIGRATION]


@pytest.mark.parametrize(
    "stored", [frozen.Directory("stuck-migration", version, STATEMENTS, end="kill") for version in ("0.2.0", "0.3.0")]
)
def test_a_directory_opens_under_a_memory_limit(tmp_path, stored):
    folder = stored.unpack(tmp_path)
    with exdbsql.api.open_durable("db", exdbsql.load_dictionary(""), None, folder, 1 << 26, True) as database:
        assert database.connect().execute("TABLE t").fetchall() == [(1, "11")]
