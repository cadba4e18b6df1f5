"""The positions and the events of the change stream, under crashes, snapshots and staged commits.

1. All nodes have the same stream position at a log index, although node 1 records no history.
2. The others give each commit the same changes in the same order, and its weight has room for them.
3. A subscriber's unique index holds after each change, and the transient rows arrive.
4. A node's own commits have room also between entries below feature level 5, which have none in the cluster's stream.
"""

import io
from unittest.mock import patch
from zlib import crc32

import pytest

from exdbsim.runs import first_failure, run_seed
from exdbsql.engine import database
from exdbsql.engine.history.recorder import History
from exdbsql.engine.history.records import read_commits
from exdbsql.engine.replication.snapshot_import import SnapshotImport
from exdbsql.engine.txn.system.slots import Slot
from exdbsql.replication.event_keys import split_event_key, with_event_key
from exdbsql.replication.large import staged_rows
from exdbsql.replication.large.stages import STAGING, Stage
from exdbsql.streaming.changes import Constraints, ordered
from exdbsql.streaming.decoding import CommitEvents

from .test_staged_commit_seeds import RivalWorld, StagingMachine

pytestmark = pytest.mark.slow
SLOT = Slot("s", b"", "pgoutput", "", "1", 0, "", False, 0, False)


class StreamMachine(StagingMachine):
    sent = transient = None

    def __init__(self, node_id):
        super().__init__(node_id)
        self._items, history = [], self.engine.history
        history.is_recording, history.writer.put = node_id != 1, self._items.append
        history.followed = {("", False)}

    def _works(self):
        return self._transfer, self._name, self._name, self._load

    def _name(self, transaction, rng):
        """Rivals take one word, for a moment or for good."""
        key = rng.getrandbits(30)
        self._run(transaction, f"INSERT INTO code SELECT {key}, 'w' || count(*) FROM code")
        if rng.random() < 0.6:
            self._run(transaction, f"DELETE FROM code WHERE id = {key}")

    def _transfer(self, transaction, rng):
        if rng.random() < 0.7:
            super()._transfer(transaction, rng)
            return
        self._run(transaction, "INSERT INTO pet SELECT -g FROM generate_series(1, 400) g")
        self._run(transaction, "DELETE FROM pet WHERE id < 0")

    def _commit(self, transaction):
        first, events = super()._commit(transaction), transaction.stream_events
        if first and events and first.startswith(STAGING):
            self._unsent[-1] = with_event_key(events.key, self._unsent[-1])
        elif first and events:
            return with_event_key(events.key, first)
        return first

    def _is_transaction(self, command):
        return super()._is_transaction(split_event_key(command)[1])

    def apply(self, index, origin, command):
        words, start = dict(self.engine.table("code").rows_at().values()), self.engine.history.applied()
        result = super().apply(index, origin, command)
        for item in self._items:
            for commit in read_commits(io.BytesIO(b"".join(item.frames or ()))):
                changes = self._changes(commit, words)
                end, blocks = commit.position.in_stream(commit.weights, of_node=False), commit.own_weights[0] + 1
                assert start + blocks <= end == self.engine.history.applied(), "two commits overlap"
                assert len(changes) + 5 < 256 * blocks, "the changes have no room"
                assert self.sent.setdefault((index, command), changes) == changes, "the nodes send other changes"
            if item.close:
                item.close()
        self._items.clear()
        return result

    def _changes(self, commit, words):
        dictionary = self.engine.dictionary
        tables = {table.id: Constraints(table, dictionary) for table in dictionary.tables.values()}
        events = CommitEvents(commit, SLOT, dictionary, Constraints)
        found = filter(None, ordered(commit, tables, self.engine.disk, events or ()))
        changes = [(table.table.name, old, new) for table, _, old, new in found]
        for _, old, new in (one for one in changes if one[0] == "code"):
            if old:
                self.transient.append(words.pop(old[0]))
            else:
                assert new[1] not in words.values(), "a subscriber has a word twice"
                words[new[0]] = new[1]
        return changes

    def restore(self, chunks):
        super().restore(chunks)
        self.engine.history.followed = {("", False)}

    def digest(self):
        return crc32(b"%d" % self.engine.history.applied(), super().digest())


class UpgradingMachine(StagingMachine):
    """The first entries are below feature level 5. Node 0 also makes commits of its own."""

    last_older = 40
    older_after_own = None

    def __init__(self, node_id):
        super().__init__(node_id)
        self._items, history = [], self.engine.history
        history.is_recording, history.writer.put = True, self._items.append
        self._end = 0

    def apply(self, index, origin, command):
        features = self.engine.features
        features.rules = features.rules._replace(weighs_commits=index > self.last_older)
        result = super().apply(index, origin, command)
        if self.node_id == 0 and index % 3 == 0:
            transaction = self.engine.begin()
            self._run(transaction, "DELETE FROM scratch")
            self._run(transaction, f"INSERT INTO scratch SELECT {index} * 1000 + generate_series(1, 300)")
            transaction.commit()
        for item in self._items:
            for commit in read_commits(io.BytesIO(b"".join(item.frames or ()))):
                self._check(commit)
            if item.close:
                item.close()
        self._items.clear()
        return result

    def _check(self, commit):
        (of_cluster, of_node), end = commit.own_weights, commit.position.in_stream(commit.weights, of_node=True)
        assert self._end + (of_node or 0) < end, "two commits of the node overlap"
        self._end = end
        if not commit.is_entry:
            assert (of_node or 0) >= 1, "the node's changes have no room"
        elif commit.position.entry <= self.last_older:
            assert of_cluster is None, "the nodes number an older entry's changes differently"
            self.older_after_own.append(commit.weights.node)


@pytest.fixture(autouse=True)
def without_files(monkeypatch):
    for method in "review", "_work", "_replace_ended_run":
        monkeypatch.setattr(History, method, lambda _: None)
    monkeypatch.setattr(StreamMachine, "sent", {})
    monkeypatch.setattr(StreamMachine, "transient", [])
    monkeypatch.setattr(UpgradingMachine, "older_after_own", [])


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed, machine=StreamMachine, ranks=(1, 1, 1), disks=seed % 2 == 1, kind=RivalWorld)
    assert StreamMachine.transient


@pytest.mark.parametrize("seed", range(2))
def test_seeds_with_older_entries(seed):
    run_seed(seed, machine=UpgradingMachine, ranks=(1, 1, 1), kind=RivalWorld)
    assert any(UpgradingMachine.older_after_own)


@pytest.mark.parametrize(("weighs", "says"), [(False, "no room"), (True, "differently")])
def test_one_rule_for_own_commits_and_older_entries_is_found(monkeypatch, weighs, says):
    def by_one_rule(history, mark, head, size, weighed=History._weighed):
        features = history._database.features
        if not (weighs or features.rules.weighs_commits):
            return mark
        with patch.object(features, "rules", features.rules._replace(weighs_commits=True)):
            return weighed(history, mark, head, size)

    monkeypatch.setattr(History, "_weighed", by_one_rule)
    assert first_failure(range(2), lambda _: None, UpgradingMachine, (1, 1, 1), says, kind=RivalWorld) is not None


BUGS = {
    "a snapshot lacks the weights": (SnapshotImport, "_weights", property(lambda _: 0, lambda *_: None), ""),
    "parts weigh nothing": (Stage, "whole_size", lambda _: 0, "no room"),
    "transient values are not certified": (database, "guarded_values", lambda _: (), "a word twice"),
    "a stage lacks system tables": (staged_rows, "SYSTEM_TABLES", {}, ""),
}


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(monkeypatch, bug):
    *planted, says = BUGS[bug]
    monkeypatch.setattr(*planted, raising=False)
    assert first_failure(range(10), lambda _: None, StreamMachine, (1, 1, 1), says, kind=RivalWorld) is not None
