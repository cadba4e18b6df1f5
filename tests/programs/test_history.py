"""A replay of a node's history of commits reproduces what a generated program has left there."""

from collections import defaultdict
from contextlib import closing

import pytest
from long_runs import soak

import forked
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.history_replay import Player
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.history.reader import definitions_after
from exdbsql.engine.history.recorder import History
from exdbsql.engine.history.records import read_commits
from exdbsql.engine.history.segments import SegmentFiles
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_TABLES

from . import servers
from .runner import Comparison
from .sessions import Session

BULK = r"""CREATE TYPE mood AS ENUM ('a', 'b')
CREATE TABLE t (id int, m mood, v text, s serial, PRIMARY KEY (id, m))
INSERT INTO t SELECT i, 'a', repeat(md5(i::text), 30) FROM generate_series(1, 1500) i
SELECT lo_from_bytea(77001, repeat('x', 50000)::bytea), lo_from_bytea(77002, 'y')
UPDATE t SET id = -id
\move t disk
UPDATE t SET v = v || 'x'
ALTER TYPE mood RENAME VALUE 'a' TO 'c'; UPDATE t SET s = -s WHERE id < -100
CREATE MATERIALIZED VIEW w AS SELECT id FROM t
DELETE FROM t WHERE id > -9; ALTER TABLE t ALTER v TYPE varchar USING upper(v); DELETE FROM t WHERE id > -19
\kill 0
UPDATE t SET m = 'b'; REFRESH MATERIALIZED VIEW w; SELECT lo_unlink(77002)
\move t memory
UPDATE t SET s = 0
ALTER TABLE t DROP s, DROP CONSTRAINT t_pkey; DELETE FROM t WHERE id > -29
CREATE TABLE p (LIKE t) PARTITION BY LIST (m); ALTER TABLE p ATTACH PARTITION t DEFAULT; UPDATE p SET id = id + 1
CREATE TABLE kept AS TABLE p; DELETE FROM p
DROP TABLE p CASCADE""".splitlines()
"""Generated programs have few large commits."""


class Recording(servers.Target):
    """A slot that nobody reads keeps the whole history."""

    def empty(self):
        is_new = self.nodes is None
        super().empty()
        if is_new:
            with closing(Session(self.nodes.url(0))) as admin:
                admin.require("SELECT pg_create_logical_replication_slot('kept', 'pgoutput')")


def commits(segments):
    for segment in segments:
        with segment.path.open("rb") as file:
            yield from read_commits(file, segment.body, segment.size)


def changes(segments):
    found = defaultdict(list)
    for part in (part for commit in commits(segments) for part in commit.parts()):
        for key, *rows in zip(part.keys, part.old, part.rows, strict=True):
            found[part.table_id, repr(key)].append(repr(rows))
    return found


def state(engine):
    stores = [one for key, one in engine.tables_by_id.items() if key > 0 or one.name in LARGE_OBJECT_TABLES]
    rows = {store.name: sorted(map(repr, store.rows_at().items())) for store in stores}
    return engine.dictionary.to_sql().splitlines(), rows


def check_replay(segments, place, expected):
    """The copy records a history too, and encodes its large commits only after all later DDL."""
    with segments[0].path.open("rb") as file:
        definitions = segments[0].definitions(Dictionary, file)
    with Database("copy", copy := Engine(definitions, settings=StorageSettings(place))):
        player = Player(copy)
        for commit in commits(segments):
            counts = {one: store.count() * (one not in commit.emptied) for one, store in copy.tables_by_id.items()}
            for part in () if commit.ddl else commit.parts():
                assert repr(list(part.old)) == repr(copy.tables_by_id[part.table_id].get_many(part.keys))
            with copy.commit_lock:
                copy.history.retain("test", lambda segment: True)
            assert commit.role or not commit.ddl
            player.play(commit)
            player.finish()
            definitions = definitions_after(definitions, commit)
            assert definitions == copy.dictionary
            for one, _, inserted, _, deleted in commit.tables:
                assert counts.get(one, 0) + inserted - deleted == copy.tables_by_id[one].count()
        assert state(copy) == expected
        copy.history.flush()
        assert changes(copy.history.segments()) == changes(segments)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "seed"),
    [
        soak("node", "bulk"),
        ("node", 102),
        soak("disk", "bulk"),
        soak("disk", 103),
        soak("cluster", "bulk"),
        soak("cluster", 104),
    ],
)
def test_a_replay_reproduces_a_program(postgresql, name, seed, tmp_path, monkeypatch):
    monkeypatch.setattr(History, "_work", lambda self: None)
    with closing(Comparison(postgresql, target := Recording(name))) as comparison:
        _, failure = comparison.replay(BULK) if seed == "bulk" else comparison.generate(seed, 250)
        assert failure is None
        nodes, backup, files = target.nodes, tmp_path / "backup", SegmentFiles()
        for command in (
            ("backup", f"exdb://{nodes.address(0)}", backup),
            ("restore", backup, tmp_path / "data", "--node=0"),
        ):
            assert (done := forked.run(nodes.cli(*command))).returncode == 0, done.stderr
        storage = Storage.open(tmp_path / "data")
        with Database("restored", storage.engine, storage=storage):
            expected = state(storage.engine)
        nodes.terminate(0)
        files.open(min(nodes.folder.rglob("history")))
        assert seed != "bulk" or max(map(len, expected[1].values())) == 1472
        assert len({one.run for one in files.own}) == 1
        check_replay(files.own, "disk" if name == "disk" else "memory", expected)
