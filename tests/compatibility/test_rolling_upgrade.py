"""The driver of the latest release works with upgraded nodes."""

import json
from pathlib import Path

import pytest
import released
import sample_database as sample

import loopback

HERE = Path(__file__).parent
ROWS = json.loads((HERE / "data" / "rows.json").read_text())

CLIENT = """
import json
sys.path.append(sys.argv[1])
import sample_database as sample
with exdbsql.connect(f"exdb://{sys.argv[2]}/") as connection:
    sample.execute(connection, sample.FIRST + sample.SECOND)
    rows = sample.contents(connection)
    connection.cursor().executemany("INSERT INTO part VALUES (?, ?)", [(2, n) for n in range(5000)])
    count = len(connection.execute("SELECT * FROM part WHERE item = ?", (2,)).fetchall())
    try:
        connection.execute("INSERT INTO part VALUES (1, 1)")
    except exdbsql.IntegrityError as error:
        connection.rollback()
        print(json.dumps([rows, count, error.sqlstate, connection.info().node_id]))
"""


@pytest.fixture
def cluster(tmp_path):
    nodes = released.MixedCluster(tmp_path)
    yield nodes
    nodes.stop()


@pytest.mark.slow
def test_released_client_with_a_current_server(cluster):
    cluster.initialize(loopback.free_ports(6).start, sample.SCHEMA, is_disk=False)
    cluster.upgraded = {0, 1, 2}
    cluster.start_all()
    printed = released.run(CLIENT, HERE, cluster.address(1), commit=released.LATEST_COMMIT)
    assert json.loads(printed) == [ROWS, 5000, "23505", 1]
