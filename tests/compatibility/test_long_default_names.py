"""Definitions keep the default names that a release gave them, which can differ from PostgreSQL's."""

import frozen
import pytest

import exdbsql
from exdbsql.schema.ddl.files import canonical

pytestmark = pytest.mark.slow
LONG = "greenhouse_irrigation_schedule_exceptions_by_calendar_week"
TABLE = f"CREATE TABLE {LONG} (id int PRIMARY KEY, a_column_with_a_name_of_some_length int UNIQUE)"
NAMES = "SELECT conname FROM pg_constraint ORDER BY 1"


@pytest.mark.parametrize(
    "directory",
    [frozen.Directory("long-names", version, [TABLE]) for version in ("0.1.0", "0.5.0")],
    ids=["logged text", "logged result"],
)
def test_stored_names_stay(tmp_path, directory):
    with exdbsql.connect(directory.unpack(tmp_path)) as con, exdbsql.connect() as copy:
        stored = con.execute(NAMES).fetchall()
        assert (f"{LONG[:-1]}_pkey",) in stored
        assert "CONSTRAINT" not in con.session.dictionary.to_sql()  # Its digest is that of the release.
        copy.execute(con.execute(f"SHOW CREATE TABLE {LONG}").fetchone()[1])
        assert copy.execute(NAMES).fetchall() == stored


def test_the_canonical_text_keeps_new_names():
    with exdbsql.connect() as con:
        con.execute(TABLE)
        dictionary = con.session.dictionary
        assert f"CONSTRAINT {LONG}_pkey" in dictionary.to_sql()
        assert canonical(dictionary).tables[LONG].constraint_names == dictionary.tables[LONG].constraint_names
