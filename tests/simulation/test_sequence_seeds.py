"""R13: sequence values are unique and in order under pauses, partitions, crashes, new leaders and drifting clocks."""

from collections import Counter

import pytest

from exdbsim.checks import Violation
from exdbsim.sequence_world import SequenceWorld
from exdbsim.serial_key_world import SerialKeyWorld
from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.locks.sequences import SequenceServer
from exdbsql.cluster.locks.table import LockTable
from exdbsql.engine.txn.sequences import SequenceValues
from exdbsql.replication.logged_sequences import ReplicatedSequences


def counts_of(seeds, kind=SequenceWorld):
    counts = Counter()
    for seed in seeds:
        world = kind(seed)
        world.run()
        counts += world.counts
    return counts


def test_seeds():
    counts = counts_of(range(8))
    assert counts["draws"] > 300 and counts["adapted blocks"] and counts["transfers"]


@pytest.mark.soak
@pytest.mark.parametrize("first", range(8, 1008, 100))
def test_many_seeds(first):
    assert counts_of(range(first, first + 100))["draws"] > 3000


def trusts_its_term(patch):
    patch(SequenceWorld, "leads", lambda *_: True)


def overlooks_unapplied_changes(patch):
    patch(ReplicatedSequences, "may_change", lambda *_: False)


def keeps_its_range_after_a_change(patch):
    patch(ReplicatedSequences, "is_current", lambda *_: True)


def returns_whatever_the_version(patch):
    give_back = SequenceValues.give_back
    patch(SequenceValues, "give_back", lambda self, one, _, *rest: give_back(self, one, self.version(one.id), *rest))


def takes_back_earlier_draws(patch):
    def give_back(server, sequence_id, ticket, number):
        pool = server._pools[sequence_id]
        pool.used = max(0, pool.used - number)

    patch(SequenceServer, "give_back", give_back)


def returns_nothing(patch):
    patch(SequenceServer, "return_all", lambda *_: None)


def forgets_versions_in_snapshots(patch):
    install = SequenceValues.replace
    patch(SequenceValues, "replace", lambda self, upcoming, versions=(): install(self, upcoming))


def stretches_its_block(patch):
    adapt = SequenceValues._adapt_block

    def stretched(values, old, new):
        adapt(values, old, new)
        if (block := values._blocks.get(new.id)) is not None:
            block.values = iter(range(block.last, block.last + 40 * new.increment, new.increment))

    patch(SequenceValues, "_adapt_block", stretched)


BROKEN = [
    (trusts_its_term, "out of order|former increment"),
    (overlooks_unapplied_changes, "out of order|former increment"),
    (keeps_its_range_after_a_change, "out of order|former increment|skips"),
    (returns_whatever_the_version, "twice|out of order"),
    (takes_back_earlier_draws, "twice|out of order"),
    (returns_nothing, "skips"),
    (forgets_versions_in_snapshots, "differ"),
    (stretches_its_block, "twice"),
]


@pytest.mark.parametrize(("rule", "symptom"), BROKEN, ids=[rule.__name__ for rule, _ in BROKEN])
def test_a_broken_rule_is_detected(monkeypatch, rule, symptom):
    rule(monkeypatch.setattr)
    with pytest.raises(Violation, match=symptom):
        counts_of(range(200))


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 90), marks=pytest.mark.soak)], ids=["few", "many"])
def test_draws_with_key_locks(seeds):
    counts = counts_of(seeds, SerialKeyWorld)
    assert counts["locked draws"] > len(seeds) and counts["busy draws"] > len(seeds)


def locks_only_the_first_value(patch):
    locks = messages.value_locks
    patch(messages, "value_locks", lambda owner, spaces, values: locks(owner, spaces, values[:1]))


def overlooks_holders(patch):
    patch(LockTable, "are_free", lambda *_: True)


def uses_the_locks_at_once(patch):
    settle = LockClient._settle_call
    patch(LockClient, "_settle_call", lambda *given: settle(*given[:-1], None if given[-1] is None else 0))


def reclaims_only_single_keys(patch):
    remember = LockClient._remember
    patch(LockClient, "_remember", lambda self, held: remember(self, [one for one in held if len(one.keys) == 1]))


@pytest.mark.slow
@pytest.mark.parametrize(
    "rule", [locks_only_the_first_value, overlooks_holders, uses_the_locks_at_once, reclaims_only_single_keys]
)
def test_a_broken_key_lock_is_detected(monkeypatch, rule):
    rule(monkeypatch.setattr)
    with pytest.raises(Violation, match=r"two sessions hold|lacks the last commit"):
        counts_of(range(100), SerialKeyWorld)
