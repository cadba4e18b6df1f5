"""When the requests of one node earn it the leadership."""

from collections import Counter
from itertools import count

import pytest

from exdbsql.cluster.host.demand_transfer import REST_S, WINDOW_S, Demand
from exdbsql.cluster.locks.table import BUSY, GRANTED, LockRequest
from exdbsql.schema.isolation.lock_modes import UPDATED
from waiting import DEADLINE_S, eventually

from ..host_clusters import cluster


@pytest.mark.parametrize(("requests", "node"), [({1: 900, 0: 100}, 1), ({1: 899, 2: 101}, None), ({1: 999}, None)])
def test_a_node_needs_many_requests_and_nearly_all(requests, node):
    assert Demand().dominant(Counter(requests), 1.0) == node


def test_slow_requests_do_not_add_up():
    demand, requests = Demand(), Counter()
    for step in range(100):
        requests[1] += 100
        assert demand.dominant(requests, step * WINDOW_S / 5) is None


def test_the_rest_doubles_while_the_leadership_comes_back():
    demand, transfers = Demand(), []
    for now in [*range(100, 200), *range(1000, 1015)]:
        if demand.dominant(Counter({1: 1000}), now) == 1:
            demand.rest(now)
            transfers.append(now)
    assert transfers == [100, 100 + REST_S, 100 + 3 * REST_S, 100 + 7 * REST_S, 1000, 1000 + REST_S]


@pytest.mark.slow
def test_a_follower_that_requests_all_locks_becomes_leader_and_keeps_them(tmp_path, monkeypatch):
    def lock(node_id, key):
        answer = made.nodes[node_id].node.locks.acquire([LockRequest((node_id, 1), ("row", 1), {key}, UPDATED, False)])
        return answer if isinstance(answer, int) else answer.wait(DEADLINE_S) and answer.result

    def leads(node_id):
        return made.nodes[node_id].node.locks._listener.runtime.status.leader == node_id

    monkeypatch.setattr("exdbsql.cluster.host.demand_transfer.REQUESTS", 5)
    with cluster(tmp_path, shared=True) as made:
        follower, keys = next(node_id for node_id in range(3) if not leads(node_id)), count()
        eventually(lambda: lock(follower, next(keys)) == GRANTED and leads(follower), "the transfer")
        assert lock((follower + 1) % 3, 0) == BUSY
