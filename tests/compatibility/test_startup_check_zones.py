"""Only the checks that are created at feature level 5 use the session's time zone."""

from contextlib import suppress

import frozen
import pytest
import released
from long_runs import soak

import exdbsql
from exdbsql.api import open_durable
from exdbsql.database.startup_schema import load_startup_schema

pytestmark = pytest.mark.slow
COLUMNS = "(at timestamptz, day date, CHECK (day = at::date))"
SCHEMA = f"""
CREATE TABLE first {COLUMNS};
CREATE DOMAIN moment AS timestamptz CHECK (VALUE::date > '2000-01-01');
CREATE LOCAL TABLE own (at moment, day date, CHECK (day = at::date));
"""
READ = "con = exdbsql.connect(sys.argv[1]); print(sorted(con.session.dictionary().tables))"


def zone_of(con, table):
    """The zone in which a table's check computes for a session in Tokyo."""
    con.execute("SET TIME ZONE 'Asia/Tokyo'")
    for zone, day in {"UTC": "2024-05-01", "session": "2024-05-02"}.items():
        with suppress(exdbsql.IntegrityError):
            con.execute(f"INSERT INTO {table} VALUES ('2024-05-02 00:30', '{day}')")
            return zone
    return None


OPEN = """
exdbsql.init_runtime(is_disk=True)
exdbsql.open_database("d", exdbsql.load_dictionary(sys.argv[2]), is_disk=True, state_dir=sys.argv[1]).close()
"""
FOUNDED = frozen.Program("check-zones", "0.4.0", OPEN, SCHEMA)


def test_a_startup_schema_keeps_utc_for_the_data_of_the_release(tmp_path):
    FOUNDED.unpack(tmp_path).rename(tmp_path / "UTC")
    for zone in ("UTC", "session", "session"):
        with open_durable("d", load_startup_schema(SCHEMA), None, tmp_path / zone, None, False) as database:
            con = database.connect()
            con.autocommit = True
            assert zone_of(con, "first") == zone


@pytest.mark.parametrize("rows", ["", soak("INSERT INTO first DEFAULT VALUES; INSERT INTO own DEFAULT VALUES;")])
def test_the_startup_schema_of_a_new_cluster_uses_the_zone(tmp_path, rows):
    with released.running(tmp_path, SCHEMA + rows, is_disk=True, upgraded=range(3)) as cluster:
        for count in (3, 6):
            for node in range(3):
                with cluster.connect_consistent(node) as con:
                    assert [zone_of(con, "first"), zone_of(con, "own")] == ["session"] * 2
            with cluster.connect_consistent(0) as con:
                assert con.execute("SELECT count(*) FROM first").fetchone() == (count + bool(rows),)
            if count == 3:
                cluster.upgrade_together()
        tables = released.run(READ, f"exdb://{cluster.address(0)}", commit=released.LATEST_COMMIT)
        assert tables.strip() == "['first', 'own']"
