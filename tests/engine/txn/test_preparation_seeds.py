"""Prevalidations and staged batches change no outcome, whatever another session commits at any point of a preparation."""

import random
from contextlib import closing

import pytest
from tiny_batches import stage_above

import exdbsql
from exdbsql.engine.bulk import preparation
from exdbsql.engine.ddl import online_builds
from exdbsql.engine.mvcc.spill.memory_spaces import MEMORY
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.large import spilling

pytestmark = pytest.mark.rocksdb

CHILD = "CREATE TABLE c (id int PRIMARY KEY, p int CONSTRAINT k REFERENCES p ON DELETE CASCADE, q int)"
SETUP = f"""CREATE TABLE p (id int PRIMARY KEY, u int CONSTRAINT u UNIQUE, n int); {CHILD};
    INSERT INTO p SELECT g, g, g FROM generate_series(1, 80) g;
    INSERT INTO c SELECT g, 50, g FROM generate_series(1, 80) g"""
LARGE = [
    "UPDATE p SET u = -u WHERE id > 9",
    "UPDATE p SET n = -n WHERE id > 9",
    "UPDATE c SET p = 60 WHERE id > 9",
    "DELETE FROM p WHERE id = 50",
    "DELETE FROM p WHERE id > 9 AND id <> 50",
    "INSERT INTO c SELECT -g, 60, 60 FROM generate_series(1, 80) g",
    "INSERT INTO p SELECT -g, -g, -g FROM generate_series(1, 80) g",
]
SMALL = [
    "INSERT INTO c VALUES (0, 50, 1)",
    "INSERT INTO c VALUES (-5, 60, 1)",
    "INSERT INTO c VALUES (99, 1, 60)",
    "INSERT INTO p VALUES (0, -60, 0)",
    "UPDATE p SET n = -60 WHERE id = 1",
    "UPDATE p SET n = 0 WHERE id = 60",
    "DELETE FROM p WHERE id = 60",
    "DELETE FROM c WHERE id = 5",
]
DDL = [
    "CREATE INDEX ON c (p)",
    "CREATE UNIQUE INDEX ON p (n)",
    "ALTER TABLE p ADD m int",
    "ALTER TABLE c ADD m int",
    "ALTER TABLE p ALTER n TYPE numeric",
    "ALTER TABLE p DROP CONSTRAINT u; ALTER TABLE p ADD CONSTRAINT u UNIQUE (n)",
    "ALTER TABLE c DROP CONSTRAINT k; ALTER TABLE c ADD CONSTRAINT k FOREIGN KEY (q) REFERENCES p",
    "TRUNCATE c",
    f"DROP TABLE c; {CHILD}",
    f"ALTER TABLE c RENAME TO former; {CHILD}",
]
ALWAYS = (0, 1, 2, 144, 708, 1537)
STEPS = ["move_tables", "stage", "stage_in_memory", "prevalidate", "prepare_on_origin"]


def outcome(con, script):
    try:
        for text in script.split(";"):
            con.execute(text)
    except exdbsql.Error as error:
        con.execute("ROLLBACK")
        return error.sqlstate
    return None


def results(seed, folder, patch, *, prepares, in_memory):
    rng, found = random.Random(seed), []
    own = rng.sample(LARGE, rng.randint(1, 2)) + rng.sample(DDL, rng.randint(0, 1))
    others = rng.sample(DDL, rng.choice((0, 0, 1))) + rng.sample(SMALL, rng.randint(1, 2))
    rng.shuffle(own)
    own = [text.replace("TYPE numeric", "TYPE float") for text in own] if seed % 2 else own  # computed values
    patch.setattr(settings, "DEFAULT", settings.StorageSettings(rng.choice(("auto", "disk"))))
    if in_memory:  # also for a table on disk, as if it had moved since
        patch.setattr(spilling, "SpilledWrites", lambda _, store: SpilledWrites(MEMORY, store))
    stage_above(patch, 5)
    patch.setattr("exdbsql.engine.mvcc.memory.staged_rows.MOST_IN_PLACE", rng.choice((0, 1000)))
    patch.setattr(online_builds, "FEW_ROWS", rng.choice((20, 1000)))
    if not prepares:
        for name in ("stage", "stage_in_memory"):
            patch.setattr(preparation, name, lambda *_: ())
        patch.setattr(preparation, "prevalidate", lambda *_: lambda: True)
    with closing(exdbsql.connect(folder)) as con, closing(exdbsql.connect(folder)) as other:
        con.autocommit = other.autocommit = True
        assert outcome(other, f"{SETUP}; SET lock_timeout = 1") is None
        step = getattr(preparation, name := rng.choice(STEPS))

        def interleaved(*arguments):
            scripts, others[:] = others[:], []
            result = step(*arguments)
            found.extend((script, outcome(other, script)) for script in scripts)
            return result

        patch.setattr(preparation, name, interleaved)
        found.append((own, outcome(con, ";".join(("BEGIN ISOLATION LEVEL REPEATABLE READ", *own, "COMMIT")))))
        for store in con.session.engine.tables.values():
            store.check()
        return found, [con.execute(f"SELECT * FROM {table} ORDER BY id").fetchall() for table in "pc"]


@pytest.mark.sampled
@pytest.mark.parametrize(
    "seed", [pytest.param(one, marks=() if one in ALWAYS else pytest.mark.soak) for one in range(2000)]
)
@pytest.mark.parametrize("in_memory", [False, True], ids=["files", "memory"])
def test_a_preparation_changes_no_outcome(tmp_path, monkeypatch, seed, in_memory):
    found = []
    for prepares in (True, False):
        with monkeypatch.context() as patch:
            found.append(
                results(seed, tmp_path / str(prepares), patch, prepares=prepares, in_memory=in_memory and prepares)
            )
    assert found[0] == found[1]
