"""The simulator detects a generated commit check that accepts too much."""

import pytest

from exdbsim.definition_machine import DefinitionMachine
from exdbsim.runs import SeedFailure, run_seed
from exdbsql.engine.txn.integrity import table_code


def test_a_check_that_ignores_foreign_keys_is_found(monkeypatch):
    monkeypatch.setattr(table_code._Generator, "_if_orphan", lambda *arguments: [])
    with pytest.raises(SeedFailure, match="without a parent"):
        for seed in range(60):
            run_seed(seed, lambda replica: None, machine=DefinitionMachine)
