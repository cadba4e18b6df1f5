"""A durable, served hub adds constraints while its confined site is offline and has rows that break them."""

import pytest

import exdbsql

from ..confined_chain import confined_chain
from .test_late_constraints import BROKEN, COLUMNS, CONSTRAINTS, ROWS, STORAGE

LISTED = "SELECT (key ->> 'id')::int, sqlstate FROM {} ORDER BY 1"
VIOLATIONS, QUARANTINE = map(LISTED.format, ("exdb_violations", "exdb_quarantine"))
PROBE = "SELECT id FROM v WHERE code = 'twin' UNION ALL SELECT id FROM v WHERE n IS NULL ORDER BY 1"


def assert_older_rows(con):
    assert con.execute(VIOLATIONS).fetchall() == BROKEN
    assert con.execute(PROBE).fetchall() == [(1,), (2,), (3,)]
    with pytest.raises(exdbsql.IntegrityError, match="one_code"):
        con.execute("INSERT INTO v VALUES (7, 7, 'twin', 1, 1)")


@pytest.mark.slow
@pytest.mark.parametrize("storage", STORAGE)
def test_older_rows_outlast_restarts_and_backups(tmp_path, storage):
    rules = f"WITH (on_error = 'quarantine', on_conflict = 'newest', storage = {storage})"
    setup = (
        f"CREATE DISTRIBUTED TABLE p (id int PRIMARY KEY) {rules}",
        f"CREATE DISTRIBUTED TABLE v ({COLUMNS}) {rules}",
        "GRANT ALL ON p, v TO sites",
    )
    with confined_chain(tmp_path, setup=setup) as chain:
        chain.run(1, "INSERT INTO p VALUES (1)", f"INSERT INTO v VALUES {ROWS}")
        chain.stop(1)
        chain.run(0, *CONSTRAINTS, "CREATE UNIQUE INDEX ON v (upper(code)) WHERE qty > 0")
        chain.start(1)
        for step in ("SELECT 1", "CHECKPOINT", "UPDATE v SET note = 'x' WHERE id = 2", "SELECT 1"):
            chain.made.ready(1)
            with chain.client(1) as con:
                assert_older_rows(con)
                con.execute(step)
            chain.restart(1)
        chain.made.ready(1)
        with chain.connect(1) as con:
            con.backup(tmp_path / "backup", all_nodes=False)

        chain.run(1, "SCATTER p, v TO 0")
        assert [state for _, state in chain.run(0, QUARANTINE)] == ["23502", "23505", "23514", "23503"]
        chain.run(1, "UPDATE v SET n = id, code = id, qty = 1, owner = 1", "SCATTER p, v TO 0")
        assert chain.run(0, QUARANTINE) == chain.run(1, VIOLATIONS) == []
        assert chain.run(0, "SELECT count(*) FROM v") == [(6,)]
        dictionary = exdbsql.load_dictionary(chain.made.schema)

        exdbsql.restore(tmp_path / "backup", tmp_path / "restored", dictionary, node=1)
        with exdbsql.open_database("restored", dictionary, is_disk=True, state_dir=tmp_path / "restored") as database:
            con = database.connect()
            con.autocommit = True
            assert_older_rows(con)
            con.execute("ALTER TABLE v ADD more int DEFAULT 1")
            with pytest.raises(exdbsql.IntegrityError, match="could not create unique index"):
                con.execute("ALTER TABLE v ADD UNIQUE (code, more)")
            assert_older_rows(con)


@pytest.mark.slow
def test_a_change_that_loses_against_the_backfill_is_not_quarantined(tmp_path):
    create = "CREATE DISTRIBUTED TABLE v (id int PRIMARY KEY, n int) WITH (on_error = quarantine, on_conflict = newest)"
    with confined_chain(tmp_path, setup=(create, "GRANT ALL ON v TO sites")) as chain:
        chain.run(1, "INSERT INTO v VALUES (1), (2)")
        chain.run(0, "INSERT INTO v VALUES (1, 1)")
        chain.everywhere("ALTER TABLE v ALTER n SET NOT NULL")
        chain.run(1, "SCATTER v TO 0")
        assert chain.run(0, QUARANTINE) == [(2, "23502")]
