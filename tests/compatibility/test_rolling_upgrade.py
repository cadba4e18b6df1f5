"""Current nodes and clients work beside released ones."""

import json
from pathlib import Path

import level_4_database as level_4
import pytest
import released
import sample_database as sample
from long_runs import soak

import loopback
from exdbsql.cluster.features import SUPPORTED_LEVEL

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
@pytest.mark.parametrize(
    "commit", [released.COMMIT, soak(released.LEVEL_2_COMMIT), soak(released.LEVEL_3_COMMIT), released.LEVEL_4_COMMIT]
)
def test_released_client_with_a_current_server(cluster, commit):
    cluster.initialize(loopback.free_ports(6).start, sample.SCHEMA, is_disk=False)
    cluster.upgraded = {0, 1, 2}
    cluster.start_all()
    assert json.loads(released.run(CLIENT, HERE, cluster.address(1), commit=commit)) == [ROWS, 5000, "23505", 1]


@pytest.mark.parametrize(
    ("commit", "is_disk"),
    [
        soak(released.LEVEL_4_COMMIT, False),
        (released.LEVEL_4_COMMIT, True),
        soak(released.LEVEL_3_COMMIT, False),
        (released.LEVEL_3_COMMIT, True),
        soak(released.LEVEL_2_COMMIT, True),
    ],
)
@pytest.mark.slow
def test_rolling_upgrade(cluster, commit, is_disk):
    cluster.commit = commit
    first, second = level_4.statements(commit)
    cluster.initialize(loopback.free_ports(6).start, sample.SCHEMA, is_disk)
    cluster.start_all()
    with cluster.connect(0) as connection:
        sample.execute(connection, sample.FIRST + sample.SECOND + first + second)
    for step in range(3):
        cluster.upgrade(step)
        with cluster.connect(step) as connection:
            connection.execute("SET synchronous_commit = all")
            connection.execute(f"CREATE TABLE step{step} (id serial PRIMARY KEY, node integer UNIQUE)")
        for node in range(3):
            cluster.wait_ready(node)
            with cluster.connect(node) as connection:
                connection.execute("SET read_consistency = linearizable")
                connection.execute(f"INSERT INTO step{step} (node) VALUES (?)", (node,))
    for node in range(3):
        with cluster.connect(node) as connection:
            connection.execute("SET read_consistency = linearizable")
            node_local = {} if is_disk and node == 0 else {"own": [], "spread": []}
            assert sample.contents(connection) == ROWS | node_local
            for step in range(3):
                assert connection.execute(f"SELECT node FROM step{step} ORDER BY 1").fetchall() == [(0,), (1,), (2,)]
            if node_local:
                connection.execute("INSERT INTO draft VALUES (1, 'closed')")
            level_4.check(connection, commit)
    assert cluster.status(0)["cluster"]["feature_level"] == (4 if commit == released.LEVEL_4_COMMIT else 3)
    with cluster.connect_consistent(0) as connection:
        connection.execute("ALTER CLUSTER UPGRADE")
        level_4.check(connection, commit)
    assert cluster.status(0)["cluster"]["feature_level"] == SUPPORTED_LEVEL
