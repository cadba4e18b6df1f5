"""Under crashes, aborts, DDL and changing grants, a confined site has exactly its given tables (R21).

Each simulated node feeds two sites of its own, as it would if it led. They lag, and catch up at random moments.
"""

from dataclasses import replace
from functools import cache, partial
from random import Random

import pytest

from exdbsim.build_machine import BuildMachine
from exdbsim.definition_machine import DefinitionMachine
from exdbsim.engine_machine import dictionary_of
from exdbsim.migration_machine import ReferenceMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.engine.database import Database
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.replication import site_log
from exdbsql.replication.replicator import Replication
from exdbsql.replication.site_commands import SiteCommands
from exdbsql.replication.site_log import SiteLog
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.withheld_tables import replicated_tables
from exdbsql.schema.types.codec import pack

SITES = (20, 21)
FIRST_GRANTS = {"account", "child", "dependant", "pliable"}


@cache
def dictionary_with_sites(schema):
    made = dictionary_of(schema)
    texts = [f"CREATE ROLE site{n}" for n in SITES]
    texts += [f"GRANT SELECT ON {name} TO site20, site21" for name in sorted(FIRST_GRANTS) if name in made.tables]
    made = made.with_all(parse_ddl(f"AS ROLE exdb {text}")[0] for text in texts)
    return made.changed(access=replace(made.access, admissions={n: Admission(n, "", f"site{n}") for n in SITES}))


@pytest.fixture(autouse=True)
def _admitted_sites(monkeypatch):
    monkeypatch.setattr("exdbsim.engine_machine.dictionary_of", dictionary_with_sites)


class Site:
    """Site 21 begins as a trusted node, so it gives its tables up at its first result."""

    def __init__(self, node_id, schema):
        self.id, self.unsent, self.needs_snapshot = node_id, [], node_id == SITES[0]
        self.engine = Database(dictionary_with_sites(schema), node_id=node_id)
        self.machine = Replication(self.engine, node_id).log
        self.machine.use_level(SUPPORTED_LEVEL)

    def catch_up(self, hub):
        rules, sent = SiteCommands(hub.engine, hub.replication.log), []
        for index, origin, command, is_aborted in () if self.needs_snapshot else self.unsent:
            if rules.needs_snapshot(self.id, index, command):
                self.needs_snapshot = True
                break
            sent.append(rules.redact(rules.view_of(self.id), index, command))
            outcome = self.machine.apply(index, origin, sent[-1])
            assert isinstance(outcome, Exception) == is_aborted, f"a site has another outcome: {outcome!r}"
        if self.needs_snapshot:
            sent += (chunks := list(rules.snapshot_for(self.id)))
            self.machine.restore(iter(chunks))
        self.unsent, self.needs_snapshot = [], False
        self._check(hub.engine, b"".join(sent))

    def _check(self, hub, sent):
        assert self.engine.dictionary == hub.dictionary, "a site has other definitions"
        assert self.engine.applied_position == hub.applied_position, "a site has another position"
        for table in replicated_tables(hub.dictionary):
            is_given = hub.dictionary.access.allows(f"site{self.id}", ObjectKey("table", table.name), "SELECT")
            rows = dict(hub.tables[table.name].rows_at()) if is_given else {}
            assert dict(self.engine.tables[table.name].rows_at()) == rows, f"a site has other rows in {table.name}"
            assert (table.id in self.engine.dictionary.withheld) != is_given, "a site has another list of tables"
        assert not any(pack(number) in sent for _, number in hub.tables["ledger"].rows_at()), "a site gets a secret"


def with_sites(base):
    class WithSites(base):
        def __init__(self, *arguments):
            super().__init__(*arguments)
            self.sites, self.luck = [Site(n, self.schema) for n in SITES], Random(self.node_id)

        def command(self, rng):
            if rng.random() < 0.95:
                return super().command(rng)
            table = rng.choice(sorted(one.name for one in replicated_tables(self.engine.dictionary)))
            form = "GRANT SELECT ON {} TO site{}" if rng.random() < 0.6 else "REVOKE SELECT ON {} FROM site{}"
            text = f"AS ROLE exdb {form.format(table, rng.choice(SITES))}"
            return None if table == "ledger" else self.ddl_command(text, rng)

        def apply(self, index, origin, command):
            outcome = super().apply(index, origin, command)
            for site in self.sites:
                site.unsent.append((index, origin, command, isinstance(outcome, Exception)))
                if self.luck.random() < 0.3:
                    site.catch_up(self)
            return outcome

        def restore(self, chunks):
            super().restore(chunks)
            for site in self.sites:
                site.needs_snapshot = True

    return WithSites


Definitions, Builds, References = map(with_sites, (DefinitionMachine, BuildMachine, ReferenceMachine))


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 30), marks=pytest.mark.soak)], ids=["few", "many"])
@pytest.mark.timeout(900)
def test_seeds(seeds):
    for seed in seeds:
        for machine in Definitions, partial(Builds, {}), References:
            run_seed(seed, machine=machine)


def forgets_aborts(self, index, fate, add=SiteLog._add_fate):
    add(self, index, fate & site_log.ADVANCES)


@pytest.mark.parametrize(
    ("fault", "symptom"),
    [
        ((site_log, "_only_tables", lambda rows, ids: rows), "a site"),
        ((SiteLog, "_add_fate", forgets_aborts), "another outcome"),
        ((SiteLog, "needs_snapshot", lambda *_: False), "a site has"),
        ((WriteSet, "is_certified", property(lambda _: False, lambda *_: None)), "a site has"),
    ],
    ids=["all rows", "outcome", "grant", "certification"],
)
def test_a_broken_rule_is_found(monkeypatch, fault, symptom):
    monkeypatch.setattr(*fault)
    assert first_failure(range(10), lambda replica: None, Definitions, says=symptom) is not None
