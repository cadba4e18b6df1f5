"""A node refuses a commit that would use up the reserve of a full voter."""

from types import SimpleNamespace

import pytest

from exdbsql.cluster.core.health_states import FULL, HEALTHY, STALLED
from exdbsql.replication.durability.quorum_space import quorum_shortage


@pytest.mark.parametrize(
    ("states", "is_nearly_full", "named"),
    [
        ((HEALTHY, HEALTHY, HEALTHY, HEALTHY), True, None),
        ((FULL, HEALTHY, HEALTHY, HEALTHY), False, None),
        ((FULL, HEALTHY, HEALTHY, HEALTHY), True, "0"),
        ((FULL, FULL, HEALTHY, HEALTHY), False, "0, 1"),
        ((FULL, STALLED, HEALTHY, HEALTHY), False, "0"),
        ((HEALTHY, HEALTHY, HEALTHY, FULL), True, None),
    ],
)
def test_three_voters_and_a_site(states, is_nearly_full, named):
    members = [SimpleNamespace(node_id=node, rank=rank) for node, rank in enumerate((1, 1, 1, 0))]
    status = SimpleNamespace(health=dict(enumerate(states)), members=members, total_rank=3)
    error = quorum_shortage(status, is_nearly_full)
    expected = named and ("53100", f"These nodes have a full disk: {named}.")
    assert (error and (error.sqlstate, error.detail)) == expected
