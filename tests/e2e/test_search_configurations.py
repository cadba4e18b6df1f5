"""An index and a generated column over a user's text search configuration, on three durable nodes."""

import pytest
import released

SETUP = """
CREATE EXTENSION unaccent
CREATE TEXT SEARCH CONFIGURATION fr (COPY = french)
ALTER TEXT SEARCH CONFIGURATION fr ALTER MAPPING FOR word WITH unaccent, french_stem
CREATE TABLE t (body text, c regconfig DEFAULT 'fr', g tsvector GENERATED ALWAYS AS (to_tsvector('fr', body)) STORED)
CREATE INDEX ON t USING gin (to_tsvector('fr', body))
INSERT INTO t SELECT 'Hôtels' UNION ALL SELECT 'w' || n FROM generate_series(1, 500) n
ALTER TEXT SEARCH CONFIGURATION fr RENAME TO own
"""
QUERY = "SELECT body, c, g::text FROM t WHERE to_tsvector('own', body) @@ to_tsquery('own', 'hôtel')"
SHELL = f"""
import sys
from exdbsql.shell.cli import main
sys.argv[1:] = ["shell", sys.argv[1], "-c", "\\\\d t", "-c", {QUERY!r}]
main()
"""


@pytest.mark.slow
def test_all_nodes_agree_after_a_restart(tmp_path):
    with released.running(tmp_path, "", is_disk=True, upgraded={0, 1, 2}) as cluster:
        with cluster.connect_consistent(0) as con:
            for statement in SETUP.strip().splitlines():
                con.execute(statement)
        for _ in range(2):
            for node in cluster.nodes:
                with cluster.connect_consistent(node) as con:
                    assert con.execute(QUERY).fetchall() == [("Hôtels", "own", "'hotel':1")]
            cluster.stop()
            cluster.start_all()
        assert "Hôtels" in released.run(SHELL, cluster.url(1), commit=released.LATEST_COMMIT)
