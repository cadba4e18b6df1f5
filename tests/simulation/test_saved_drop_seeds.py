"""No unshipped row is lost or saved twice, when a node loses power among drops, saves and checkpoints."""

import re
from contextlib import suppress
from random import Random

import pytest
from long_runs import soak_after

import exdbsql as exdb
from exdbsql.engine.durability.checkpoints import Checkpoints
from exdbsql.engine.txn.shared.state import EngineState
from tests.exdbsql.real_nodes import nodes
from tests.exdbsql.replication.held_saves import hold_saves, lose_power, saved_scripts
from waiting import eventually

CREATE = "CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY, v int) WITH (storage = '{}')"


def run_seed(folder, seed, released):
    """The hub drops the table or the column `v`. The site writes each value of `v` once."""
    rng, written = Random(seed), []
    with nodes(folder, (1, 0), is_disk=True) as made:

        def migrate(*statements):
            hub = made.connect(0)
            for sql in ("BEGIN", *statements, "COMMIT"):
                hub.execute(sql)
            eventually(lambda: len({one.engine.dictionary.version for one in made.databases.values()}) == 1)

        made.connect(0).execute("ALTER CLUSTER UPGRADE")
        migrate(CREATE.format("disk"))
        for _ in range(6):
            released.clear()
            for _ in range(rng.randint(1, 2)):
                values = range(len(written), len(written) + rng.randint(1, 40))
                made.connect(1).execute(f"INSERT INTO d SELECT i, i FROM generate_series({values[0]}, {values[-1]}) i")
                written += values
                anew = "DROP TABLE d", CREATE.format(rng.choice(("memory", "disk")))
                migrate(*rng.choice((anew, ("ALTER TABLE d DROP v", "ALTER TABLE d ADD v int"))))
                made.connect(1).execute(rng.choice(("DELETE FROM d", "UPDATE d SET id = -id - 1", "SELECT")))
            if rng.random() < 0.6:
                site = made.connect(1)
                site.execute("SET statement_timeout = 400")
                with suppress(exdb.OperationalError):
                    site.execute("CHECKPOINT")
            if rng.random() < 0.6:
                lose_power(made, 1, released)
            released.set()
            saved = re.findall(r"CAST\('(\d+)' AS integer\)\);", "".join(saved_scripts(made, 1)))
            assert sorted(map(int, saved)) == written, "rows are lost or repeated"


@pytest.mark.slow
@pytest.mark.parametrize("seed", soak_after(2, range(20)))
def test_each_value_is_saved_once(tmp_path, monkeypatch, seed):
    run_seed(tmp_path, seed, hold_saves(monkeypatch))


@pytest.mark.slow
def test_an_early_checkpoint_is_found(tmp_path, monkeypatch):
    wait = EngineState.await_saved_drops
    monkeypatch.setattr(Checkpoints, "is_due", property(Checkpoints._is_requested))
    monkeypatch.setattr(
        EngineState, "await_saved_drops", lambda one, names: one.commit_lock.locked() or wait(one, names)
    )
    released = hold_saves(monkeypatch)
    with pytest.raises(AssertionError, match="rows are lost"):
        for seed in range(5):
            run_seed(tmp_path / str(seed), seed, released)
