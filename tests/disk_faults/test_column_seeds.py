"""Power cuts during seeded changes of large tables, whose log records and checkpoints store rows by column."""

from contextlib import closing, contextmanager
from random import Random

import pytest
from column_workload import BUGS, EXTENSIONS, TYPES, contents, decoded_forms, statements
from crash_recorder import Recorder, without_syncs
from crash_states import after_power_cut, write_state
from crash_workload import verified

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.durability.storage import Storage
from exdbsql.schema.types.column_batches import FEWEST_ROWS

DICTIONARY = exdbsql.load_dictionary(TYPES + EXTENSIONS)


@contextmanager
def opened(root):
    storage = Storage.open(root / "db", DICTIONARY)
    with closing(Database("db", storage.engine, storage=storage)) as database, closing(database.connect()) as con:
        yield con, storage


def lifetime(rng, root, commits):
    """Return the recorded points, and the contents after each commit. The database is reopened in the middle."""
    history = [{}]
    with Recorder(write_state((), root)) as disk:
        for _ in range(2):
            with opened(root) as (con, storage):
                assert contents(storage.engine) == history[-1], "the rows differ after a restart"
                for _ in range(commits // 2):
                    for text in statements(rng, storage.engine.dictionary, FEWEST_ROWS):
                        con.execute(text)
                    con.commit()
                    history.append(contents(storage.engine))
                    disk.promise(commits=len(history) - 1)
                    if (dice := rng.random()) < 0.15 and not storage.has_checkpoint_work:
                        storage._checkpoints.begin(storage._content)  # later commits write it
                    elif dice > 0.9:
                        storage.write_checkpoint()
    return disk.points, history


def run_seed(seed, root, commits=16, cuts=3):
    rng = Random(seed)
    points, history = lifetime(rng, root / "disk", commits)
    with without_syncs():
        for point in [*rng.sample(points, cuts), points[-1]]:
            crashed = write_state(rng.choice(after_power_cut(point.inodes)), root / "crashed")
            verified(crashed / "db")
            with opened(crashed) as (_, storage):
                acknowledged = point.promised.get("commits", 0)
                is_known = contents(storage.engine) in history[acknowledged : acknowledged + 2]
                assert is_known, f"the rows differ after a power cut: seed {seed}, {point.call}"
                for store in storage.engine.tables.values():
                    store.check()


@pytest.mark.slow
def test_a_few_seeds_reach_every_form(tmp_path):
    with decoded_forms() as forms:
        for seed in range(2):
            run_seed(seed, tmp_path)
    assert forms == set(range(11))


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(2, 14))
def test_longer_seeds(tmp_path, seed):
    run_seed(seed, tmp_path, commits=40, cuts=10)


@pytest.mark.slow
@pytest.mark.parametrize("bug", BUGS)
def test_a_broken_rule_is_found(tmp_path, bug):
    with BUGS[bug](), pytest.raises(AssertionError, match="the rows differ"):
        [run_seed(seed, tmp_path) for seed in range(10)]
