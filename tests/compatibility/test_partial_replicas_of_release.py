"""Evictions, row filters and conflict policies of the latest release keep their effects through a rolling upgrade."""

import level_3_database as level_3
import pytest
import released
import sample_database as sample
from long_runs import soak
from test_upgrade_guide import query

HUB, SITE = 0, 1
TABLE = "CREATE DISTRIBUTED TABLE x (id int PRIMARY KEY, v int) WITH (on_conflict = 'greatest(v)', storage = disk)"
LOSERS = "SELECT (key ->> 'id')::int, (losing_row ->> 'v')::int FROM exdb_conflicts WHERE losing_row <> winning_row"


def exchange(cluster, key):
    """Of four rows, the site loses a conflict, evicts one, holds one back by a filter, and changes one as the hub does."""
    query(cluster, HUB, f"INSERT INTO x VALUES ({key}, 9)")
    query(cluster, SITE, f"INSERT INTO x SELECT {key} + g, 1 FROM generate_series(0, 3) g")
    query(cluster, SITE, f"SCATTER x WHERE (id % 4 <> 2) TO {HUB}")
    query(cluster, SITE, f"EVICT x WHERE (id = {key + 1}) RECEIVED BY {HUB}")
    for node in (HUB, SITE):
        query(cluster, node, f"UPDATE x SET v = 2 WHERE id = {key + 3}")
    query(cluster, SITE, f"SCATTER x WHERE (id % 4 <> 2) TO {HUB}")
    query(cluster, SITE, f"GATHER x FROM {HUB}")


def check(cluster, end):
    for node, values in ((HUB, {0: 9, 1: 1, 3: 2}), (SITE, {0: 9, 2: 1, 3: 2})):
        expected = [(key, values[key % 4]) for key in range(end) if key % 4 in values]
        assert query(cluster, node, "SELECT * FROM x ORDER BY id") == expected
    assert sorted(query(cluster, HUB, LOSERS)) == [(key, 1) for key in range(0, end, 4)]


@pytest.mark.slow
@pytest.mark.parametrize("commit", [soak(released.LEVEL_3_COMMIT), released.LEVEL_4_COMMIT])
def test_checkpoints_and_logs_through_upgrades_and_a_downgrade(tmp_path, commit):
    with released.running(tmp_path, "", is_disk=True, commit=commit) as cluster:
        query(cluster, HUB, TABLE)
        exchange(cluster, 0)
        with cluster.connect_consistent(HUB) as connection:
            sample.execute(connection, sample.FILLER)
        cluster.wait_for(HUB, lambda: all(level_3.checkpoint_format(tmp_path / f"state{n}") == 5 for n in (HUB, SITE)))
        exchange(cluster, 4)
        for key, node in ((8, HUB), (12, SITE), (16, HUB)):
            cluster.kill(node)
            cluster.upgraded ^= {node}
            cluster.start(node)
            cluster.wait_ready(node)
            check(cluster, key)
            exchange(cluster, key)
        check(cluster, 20)
