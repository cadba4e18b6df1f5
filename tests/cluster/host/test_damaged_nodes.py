"""Which nodes take clients when all are damaged."""

from exdbsql.cluster.core.health_states import DAMAGED
from waiting import eventually

from ..host_clusters import cluster


def test_the_node_that_has_lost_its_locks_takes_no_clients(tmp_path):
    with cluster(tmp_path) as made:
        nodes = [hosted.node for hosted in made.nodes.values()]
        for node in nodes:
            node.watch_storage(lambda: DAMAGED, repairs_itself=lambda: False)

        def only_the_lost_node_refuses():
            refusing = {node.node_id for node in nodes if not node.wants_clients()}
            return len(refusing) == 1 and all(node.status().lost == refusing for node in nodes)

        eventually(only_the_lost_node_refuses, "two nodes take clients")
