"""Exchanges of a durable, served hub with its confined sites."""

import pytest

import exdbsql

from ..confined_chain import confined_chain

SETUP = (
    "CREATE DISTRIBUTED TABLE sale (id int PRIMARY KEY, shop text) WITH (storage = disk, on_error = quarantine)",
    "CREATE DISTRIBUTED TABLE line (id int PRIMARY KEY, sale int REFERENCES sale) WITH (storage = disk)",
    "CREATE DISTRIBUTED TABLE private (id int PRIMARY KEY)",
    "GRANT SELECT, INSERT ON sale, line TO sites",
    *(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY" for table in ("sale", "line")),
    "CREATE POLICY own ON sale USING (shop = current_user)",
    "CREATE POLICY own ON line USING (sale IN (SELECT id FROM sale))",
)
COUNTS = "SELECT (SELECT count(*) FROM sale), (SELECT count(*) FROM line)"


@pytest.mark.slow
def test_rows_on_disk_follow_the_policies_across_restarts(tmp_path):
    with confined_chain(tmp_path, sites=2, setup=SETUP) as chain:
        chain.run(
            1,
            "INSERT INTO sale SELECT i, CASE i WHEN 0 THEN 'site2' ELSE 'site1' END FROM generate_series(0, 5000) i",
            "INSERT INTO line SELECT id, id FROM sale",
            "SET ROLE site1",
            "SCATTER line, sale TO 0",
        )
        assert chain.run(0, "SELECT relname FROM exdb_quarantine ORDER BY 1") == [("line",), ("sale",)]
        chain.run(0, "UPDATE sale SET shop = 'site2' WHERE id > 2000", "SCATTER sale, line, private TO 1, 2")
        assert [chain.run(node, COUNTS) for node in range(3)] == [[(5000, 5000)], [(2001, 2001)], [(3000, 3000)]]
        chain.restart(2)
        chain.made.ready(2)
        chain.run(0, "DELETE FROM line WHERE id > 4000")
        assert chain.run(2, "GATHER sale, line FROM 0", COUNTS) == [(3000, 2000)]
        with pytest.raises(exdbsql.ProgrammingError, match="permission denied for table private"):
            chain.run(2, "GATHER private FROM 0")
