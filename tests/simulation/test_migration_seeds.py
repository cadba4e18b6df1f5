"""R14: resolved DDL beside writes and other DDL, under crashes, partitions and changes of leader."""

import pytest

from exdbsim.engine_machine import EngineMachine
from exdbsim.migration_machine import CheckMachine, MigrationMachine, ReferenceMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.ddl.resolution import _catch_up
from exdbsql.engine.txn.certifying import certification
from exdbsql.schema.model.delta import apply_delta


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_constraints_and_values_survive_concurrent_migrations(seeds):
    for seed in seeds:
        for machine in (MigrationMachine, ReferenceMachine if seed % 2 else CheckMachine):
            run_seed(seed, machine=machine, disks=seed % 2 == 1)


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_forgetting_the_keys_of_dropped_tables_changes_no_verdict(monkeypatch, seeds):
    monkeypatch.setattr(certification, "BULK", 1)  # the simulated tables are small
    for seed in seeds:
        run_seed(seed, machine=MigrationMachine, disks=seed % 2 == 1)


class DroppingMachine(EngineMachine):
    """Transfers stay open while a table is filled and dropped."""

    ddl_share = 0.2

    def _works(self):
        return self._transfer, self._transfer, self._transfer, self._extra


@pytest.mark.slow
def test_forgetting_the_keys_of_other_tables_is_found(monkeypatch):
    monkeypatch.setattr(certification, "BULK", 1)
    for seed in range(4):
        run_seed(seed, machine=DroppingMachine)

    def forget_all(history, dropped, added):
        for entry in history.entries if dropped else ():
            entry[3].clear()

    monkeypatch.setattr(certification.CertificationHistory, "forget_tables", forget_all)
    assert first_failure(range(30), lambda replica: None, DroppingMachine) is not None


def _without_changed_rows(altered, version, written):
    return _catch_up(altered, version, {*written, *altered.origin.changed_keys(0)})


def _without_ids(dictionary, delta):
    return apply_delta(dictionary, delta)._replace(ids={})


@pytest.mark.parametrize(
    ("rule", "broken", "machine", "says"),
    [
        ("ddl_commits._check_validated_tables", lambda *arguments: None, CheckMachine, "a CHECK is violated"),
        ("resolution._catch_up", _without_changed_rows, CheckMachine, "a CHECK is violated"),
        ("ddl_commits.check_references", lambda *arguments: None, ReferenceMachine, "a foreign key is violated"),
        ("schema_change.apply_delta", _without_ids, MigrationMachine, "a new table conflicted"),
    ],
    ids=["rows before the entry", "rows before the commit", "foreign keys", "ids"],
)
@pytest.mark.slow
def test_a_broken_rule_is_found(monkeypatch, rule, broken, machine, says):
    monkeypatch.setattr(f"exdbsql.engine.ddl.{rule}", broken)
    assert first_failure(range(30), lambda replica: None, machine, says=says) is not None
