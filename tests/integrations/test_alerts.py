"""The rules of docs/reference/alerts.yml, on the metrics of real nodes. promtool must be on the PATH."""

import json
import re
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from exdbsql.metrics.prometheus import exposition
from exdbsql.monitoring.status import database_status
from exdbsql.monitoring.status_types import CertificateStatus
from tests.exdbsql.real_nodes import nodes
from waiting import eventually

RULES = Path(__file__).parents[2] / "docs/reference/alerts.yml"
DAY_S = 86400


def status_with(made, tolerated, offline):
    def has_settled():
        cluster = (found.append(database_status(made.databases[0])) or found[-1]).cluster
        unavailable = [one.node_id for one in cluster.members if not one.is_available]
        return (cluster.quorum.tolerated_failures, unavailable) == (tolerated, offline)

    found = []
    eventually(has_settled)
    return found[-1]


@pytest.fixture(scope="module")
def statuses(tmp_path_factory):
    """Those of node 0 among five voters, by the number of stopped ones."""
    with nodes(tmp_path_factory.mktemp("nodes"), [1] * 5) as made:
        found = [status_with(made, 2, [])]
        for node in (4, 3, 2):
            made.crash(node)
            if node > 2:
                made.ready(0)
                found.append(status_with(made, node - 3, [*range(node, 5)]))
        eventually(lambda: not database_status(made.databases[0]).cluster.quorum.has_quorum)
        return [*found, database_status(made.databases[0])]


def with_members(status, change):
    return replace(status, cluster=replace(status.cluster, members=tuple(map(change, status.cluster.members))))


def check(folder, expected, **instances):
    """Each instance has a status for every ten minutes, or None. Exactly the expected alerts must have fired."""
    series = {}
    for instance, timeline in instances.items():
        for period, status in enumerate(timeline):
            for name, labels, value in re.findall(
                r"^(exdbsql_\w+)(?:{(.*)})? (\S+)$", exposition(status).decode() if status else "", re.MULTILINE
            ):
                values = series.setdefault(
                    f'{name}{{job="db",instance="{instance}",{labels}}}', ["_x10"] * len(timeline)
                )
                values[period] = f"{float(value):f}+0x9"
    firing = [{"labels": f'{{alertname="{name}",member="{member}"}}', "value": 1} for name, member in expected]
    query = 'max by (alertname, member) (max_over_time(ALERTS{alertstate="firing"}[1d]))'
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": " ".join(values)} for name, values in series.items()],
        "promql_expr_test": [{"expr": query, "eval_time": f"{10 * len(timeline) - 1}m", "exp_samples": firing}],
    }
    text = json.dumps({"rule_files": [str(RULES)], "tests": [test]}).replace(',member=\\"None\\"', "")
    (folder / "test.yml").write_text(text, encoding="utf-8")
    subprocess.run(["promtool", "test", "rules", folder / "test.yml"], check=True)


def test_voters_that_stay_away(tmp_path, statuses):
    check(tmp_path, [("VoterIsUnavailable", 4)], a=[statuses[1]] * 2)
    both = [(name, node) for name in ("VoterIsUnavailable", "NoVoterMayFail") for node in (3, 4)]
    check(tmp_path, both, a=[statuses[2]] * 2)
    check(tmp_path, [("NoQuorum", None)], a=[statuses[3]] * 2)


def test_a_cluster_that_disappears(tmp_path, statuses):
    check(tmp_path, [("NoNodeAnswers", None)], a=[statuses[0], None])


def test_a_rolling_restart_and_a_single_node_raise_no_alert(tmp_path, statuses):
    def restarting(node):
        return with_members(statuses[2], lambda one: replace(one, is_available=one.node_id != node))

    check(tmp_path, [], a=[*map(restarting, range(5))])
    with nodes(tmp_path, [1]) as made:
        check(tmp_path, [], a=[status_with(made, 0, [])] * 9)


def test_a_node_without_a_quorum_blames_no_other(tmp_path, statuses):
    check(tmp_path, [], a=[statuses[0]] * 2, b=[statuses[3]] * 2)


def test_a_member_in_another_cluster(tmp_path, statuses):
    status = with_members(statuses[1], lambda one: replace(one, foreign_cluster_id="ab" if one.node_id == 4 else None))
    check(tmp_path, [("MemberHoldsAnotherCluster", 4)], a=[status])


@pytest.mark.parametrize(("days", "expected"), [(31, []), (29, [("CertificateExpires", None)])])
def test_a_certificate(tmp_path, statuses, days, expected):
    status = replace(statuses[0], certificates=(CertificateStatus("sql", "leaf", "CN=db1", days * DAY_S),))
    subprocess.run(["promtool", "check", "metrics"], input=exposition(status), check=True)
    check(tmp_path, expected, a=[status] * 7)
