"""A durable, served hub keeps a large quarantine, its owner accepts entries, and a site recovers from a wrong clock."""

import pytest

import exdbsql

from ..confined_chain import confined_chain

OPTIONS = "WITH (on_error = quarantine, on_conflict = newest, storage = disk)"
SETUP = (
    "CREATE USER boss PASSWORD 'sesame'",
    "CREATE USER clerk PASSWORD 'sesame'",
    f"CREATE DISTRIBUTED TABLE job (id int PRIMARY KEY, shop text) {OPTIONS}",
    f"CREATE DISTRIBUTED TABLE step (id int PRIMARY KEY, job int REFERENCES job) {OPTIONS}",
    *(f"ALTER TABLE {table} OWNER TO boss" for table in ("job", "step")),
    "GRANT ALL ON job, step TO sites, clerk",
    "ALTER TABLE job ENABLE ROW LEVEL SECURITY",
    "CREATE POLICY own ON job USING (shop = current_user)",
)
SEND = "SCATTER job, step TO 0"


@pytest.mark.slow
def test_the_owner_accepts_a_large_quarantine_after_restarts(tmp_path):
    with confined_chain(tmp_path, sites=1, setup=SETUP) as chain:
        chain.run(1, "INSERT INTO job VALUES (1, 'site2')", "INSERT INTO step SELECT generate_series(1, 2500), 1", SEND)
        assert chain.run(1, SEND) == [("job", 1, 0, 1)]
        chain.restart(0)
        chain.made.ready(0, 1)
        assert chain.run(0, "CHECKPOINT", "SELECT count(*) FROM exdb_quarantine") == [(2501,)]
        chain.run(1, "DELETE FROM step WHERE id = 1", "INSERT INTO step VALUES (0, 1)", SEND)
        chain.restart(0)
        chain.made.ready(0, 1)
        entries = chain.run(
            0,
            "SELECT substring(reason, 'waits for (.*)'), count(*), min((key ->> 'id')::int) FROM generate_series(1, 2) i"
            " JOIN exdb_quarantine q ON q.node >= i GROUP BY 1 ORDER BY 1",
        )
        assert entries == [("(id)=(1) of table job", 2500, 0), (None, 1, 1)]
        with chain.client(0, "clerk:sesame@") as con, pytest.raises(exdbsql.Error, match="must be owner") as caught:
            con.execute("QUARANTINE ACCEPT step")
        assert caught.value.sqlstate == "42501"
        with chain.client(0, "boss:sesame@") as con:
            assert con.execute("QUARANTINE ACCEPT step WHERE id < ?", (5,)).fetchall() == [("step", 0, 4)]
            assert con.execute("QUARANTINE ACCEPT job, step FROM 1").fetchall() == [("job", 1, 0), ("step", 2500, 0)]
        chain.restart(0)
        chain.made.ready(0, 1)
        assert chain.run(1, SEND) == []
        assert chain.run(0, "SELECT count(*), (SELECT count(*) FROM exdb_quarantine) FROM step") == [(2500, 0)]


@pytest.mark.slow
def test_a_site_recovers_the_rows_of_a_wrong_clock(tmp_path):
    with confined_chain(tmp_path, sites=1, setup=SETUP) as chain:
        engine = chain.made.databases[1].engine
        clock_us = engine.clock_us
        engine.clock_us = lambda: clock_us() + 365 * 86_400 * 10**6
        chain.run(1, "INSERT INTO job VALUES (1, 'site1')", "INSERT INTO step SELECT generate_series(1, 1500), 1", SEND)
        assert chain.run(0, "SELECT sqlstate, count(*) FROM exdb_quarantine GROUP BY 1") == [("22008", 1501)]
        assert chain.run(1, SEND) == [("job", 1, 0, 1)]
        engine.clock_us = clock_us
        chain.run(1, "INSERT INTO job VALUES (2, 'site1')", SEND)
        chain.restart(1)
        chain.made.ready(1)
        assert chain.run(1, "INSERT INTO step VALUES (0, 2)", SEND) == [("step", 1, 0, 1)]
        assert chain.run(0, "SELECT count(*), (SELECT count(*) FROM exdb_quarantine) FROM step") == [(1501, 0)]
