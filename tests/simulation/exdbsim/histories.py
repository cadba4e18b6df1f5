"""Durable nodes keep a history of commits, through crashes, power failures, snapshots and large exchanges.

1. A replay of a node's history gives its rows and dots, and the recorded old rows are the ones that it replaces.
2. A crash ends no run, unless it interrupts the saving of a snapshot.
3. A consumer that moves between the nodes gets each replicated commit once. Nodes fill their gaps from each other.
"""

import os
from collections import Counter
from functools import partial
from random import Random
from unittest.mock import patch

from exdbsim.checks import Violation
from exdbsim.placed_exchanges import PlacedExchanges
from exdbsim.staged_exchanges import StagedDurableExchanges
from exdbsql.engine.database import Database
from exdbsql.engine.durability.history_replay import Player
from exdbsql.engine.durability.image import image, load
from exdbsql.engine.history import copies, writer
from exdbsql.engine.history.reader import HistoryGapError, Reader
from exdbsql.engine.history.recorder import ARCHIVE, History
from exdbsql.engine.history.segments import SegmentFiles
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.schema.errors import BusyError
from exdbsql.schema.model.objects.table import REPLICATED, TableKind


class Follower:
    """A copy of a node's tables, which replays commits."""

    def __init__(self, engine, kinds):
        with engine.commit_lock:
            self.mark, chunks = engine.history.mark(), image(engine)
        self.copy = Database(new_dictionary())
        load(self.copy, chunks)
        self.player, self.position = Player(self.copy, kinds), self.mark.position
        self.weights = self.mark.weights

    def reader(self, history, **source):
        return Reader(history, self.position.in_stream(self.weights, of_node="run" in source), **source)

    def follow(self, reader, engine):
        for commit, _ in reader.read():
            for part in () if commit.ddl else commit.parts():
                store = self.copy.tables_by_id[part.table_id]
                if store.kind in self.player.kinds and list(part.old) != store.get_many(part.keys):
                    raise Violation(f"the replay differs from the old rows of {store.name}")
            self.player.play(commit)
            self.player.finish()
            self.position, self.weights = commit.position, commit.weights
        if engine.applied_position >= self.position.entry and not engine.exchange.is_installing:
            for name, store in engine.tables.items():
                if store.kind in self.player.kinds and _contents(store) != _contents(self.copy.tables[name]):
                    raise Violation(f"the replay differs from table {name} of node {engine.node_id}")


def _contents(store):
    rows = dict(store.rows_at())
    return rows, store.distributed and store.distributed.get_many(sorted(rows))


class Histories(StagedDurableExchanges):
    """See the module. The history is written only in ticks and checkpoints."""

    def __init__(self, seed, trace=False):
        super().__init__(seed, trace=trace)
        self.mischief.__dict__.pop("happen", None)
        self.counts, self._dice = Counter(), Random(seed)
        self._followers, self._consumers, self._synced, self._continues = {}, {}, {}, {}

    def run(self):
        def sync(_, path):
            self._synced[path] = path.stat().st_size

        def create(files, name, pieces, create=SegmentFiles.create):
            sync(files, path := create(files, name, pieces))
            return path

        with (
            patch("exdbsql.engine.durability.checkpoint_schedules.thread_time", float),
            patch.object(History, "_work", lambda _: None),
            patch.object(History, "close", lambda _: None),
            patch.object(SegmentFiles, "sync", sync),
            patch.object(SegmentFiles, "create", create),
            patch.object(writer, "SEGMENT_BYTES", 8000),
        ):
            super().run()

    def _make_machine(self, node, node_id):
        machine = super()._make_machine(node, node_id)
        machine.replication.history_copies.close()
        return machine

    def begin_life(self, node, machine):
        super().begin_life(node, machine)
        history = machine.engine.history
        if run := self._continues.pop((node.id, node.disk.number), None):
            self.counts["continued"] += 1
            if not history.is_live(run):
                raise Violation(f"a crash has ended the run of node {node.id}")
        history.retain(ARCHIVE, lambda _: True)
        history.ready()

    def crash(self, node, *arguments, **options):
        if node.up:
            history = node.machine.engine.history
            for last in history.segments()[-1:]:
                if history.is_live(last.run) and not node.disk.is_replaced:
                    self._continues[node.id, node.disk.number] = last.run
                else:
                    self._followers.pop(node.id, None)
                os.truncate(
                    last.path, self._dice.choice((self._dice.randint(self._synced[last.path], last.size), last.size))
                )
        super().crash(node, *arguments, **options)

    def tick(self, node, incarnation):
        super().tick(node, incarnation)
        if node.up and node.incarnation == incarnation and self._dice.random() < 0.1:
            engine = node.machine.engine
            engine.history.review()
            engine.history.flush()
            try:
                self._follow_node(engine)
                if engine.history.place.cluster and node.machine.is_settled and not self.checks._forced:
                    self._follow_cluster(engine)
            except BusyError:
                self.counts["ahead"] += 1

    def _follow_node(self, engine):
        history, follower = engine.history, self._followers.get(engine.node_id)
        if follower is not None and follower.mark.run == history.place.run:
            after = follower.position.number
            if any(one.skips and one.start.number > after for one in history.segments()):
                follower.player.kinds = {TableKind.LOCAL, TableKind.DISTRIBUTED}
                if follower.copy.dictionary.to_sql() != engine.dictionary.to_sql() or any(
                    commit.ddl for commit, _ in follower.reader(history, run=follower.mark.run).read()
                ):
                    follower.position, follower.weights = history.place.position, history.place.weights
                    follower.player.kinds = ()
                del self._followers[engine.node_id]
            follower.follow(follower.reader(history, run=follower.mark.run), engine)
            self.counts["replayed"] += 1
        elif not engine.exchange.is_installing:
            self._followers[engine.node_id] = Follower(engine, set(TableKind))

    def _follow_cluster(self, engine):
        history, cluster = engine.history, engine.history.place.cluster
        if (consumer := self._consumers.get(cluster)) is None:
            if not engine.exchange.is_installing:
                self._consumers[cluster] = Follower(engine, {REPLICATED})
        elif self._dice.random() < 0.3:
            reader = consumer.reader(history, cluster=cluster)
            for peer in [one.machine.engine for one in self.alive() if one.machine.engine is not engine]:
                ask = partial(copies.answer, peer.history, peer.history.applied())
                while (gap := reader.first_gap()) is not None and copies.copy_after(history, gap, ask):
                    self.counts["copied"] += 1
            try:
                consumer.follow(reader, engine)
                self.counts["consumed"] += 1
            except HistoryGapError:
                self.counts["refused"] += 1


class PlacedHistories(Histories, PlacedExchanges):
    """The same with DISTRIBUTED tables and incoming rows on disk."""
