"""Followers that catch up by interrupted snapshots and from their leader's backlog."""

from unittest.mock import patch

import pytest

from exdbsim.runs import SeedFailure, run_kind
from exdbsql.cluster.core.backlog import Backlog
from exdbsql.cluster.core.follower import IncomingSnapshot
from exdbsql.engine.replication import received_tables

READ, ADD = Backlog.read, IncomingSnapshot.add


@pytest.mark.parametrize(
    "seeds", [range(20), pytest.param(range(20, 600), marks=pytest.mark.soak)], ids=["few", "many"]
)
def test_entries_from_a_backlog_hold(seeds):
    with patch.object(Backlog, "read", autospec=True, side_effect=READ) as read:
        for seed in seeds:
            run_kind(seed, "backlogged")
    assert read.call_count > len(seeds)


def reads_the_next_entry(backlog, first):
    return READ(backlog, first + 1) or READ(backlog, first)


def reports_the_wrong_term(backlog, first):
    page = READ(backlog, first)
    return page and (page[1][-1].term, page[1])


def takes_pieces_as_they_come(incoming, piece):
    ADD(incoming, piece._replace(number=min(piece.number, incoming.wanted)))


@pytest.mark.parametrize(
    ("owner", "name", "broken"),
    [
        (Backlog, "read", reads_the_next_entry),
        (Backlog, "read", reports_the_wrong_term),
        (IncomingSnapshot, "add", takes_pieces_as_they_come),
    ],
    ids=["offset", "term", "order"],
)
@pytest.mark.slow
def test_a_broken_rule_is_found(owner, name, broken):
    with patch.object(owner, name, broken), pytest.raises(SeedFailure):
        [run_kind(seed, "backlogged") for seed in range(100)]


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(3), marks=pytest.mark.slow), pytest.param(range(3, 30), marks=pytest.mark.soak)],
    ids=["few", "many"],
)
def test_tables_on_disk_and_in_memory_agree(seeds):
    with patch.object(received_tables, "replace_rows", wraps=received_tables.replace_rows) as replace:
        for seed in seeds:
            run_kind(seed, "places")
    assert replace.called


@pytest.mark.slow
def test_a_table_that_keeps_its_old_rows_is_found():
    with patch.object(received_tables, "replace_rows"), pytest.raises(SeedFailure):
        [run_kind(seed, "places") for seed in range(3)]
