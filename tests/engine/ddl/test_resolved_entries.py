"""R14: entries with resolved DDL, on engines whose log the test writes."""

import pytest

import exdbsql.engine.query.prepare  # noqa: F401  # installs the compiler of definitions
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.log.features import EntryRules
from exdbsql.engine.log.redo import changes_to_wire
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.upgrade import text_ddl
from exdbsql.schema.errors import ConflictError, IntegrityError, ProtocolError
from logged_ddl import apply_prepared, execute_ddl, marked
from tests.row_writes import writing

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY, v int);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t);
"""


class Cluster:
    def __init__(self, make_database):
        self.make = lambda: make_database(SCHEMA)
        self.nodes = [self.make(), self.make()]
        for node_id, node in enumerate(self.nodes):
            node.enter_cluster(node_id, 1)
        self.commit(self.begin(t={1: (1, 10), 2: (2, 20)}))

    def begin(self, ddl="", node=0, **writes):
        transaction = self.nodes[node].begin()
        transaction.has_unlisted_reads = False
        execute_ddl(transaction, ddl)
        for table, rows in writes.items():
            for key, row in rows.items():
                transaction.write(transaction.table(table), {key: row})
        writing(transaction).end_statement()
        return transaction

    def prepare(self, transaction):
        return transaction._database, transaction._database.prepare_commit(transaction)

    def order(self, proposal):
        origin, prepared = proposal
        position = origin.applied_position + 1
        verdicts = [
            apply_prepared(node, position, prepared, is_origin=node is origin)
            if prepared.definitions
            else node.apply_write_set(position, 0, WriteSet.from_bytes(prepared.to_bytes()), None)
            for node in self.nodes
        ]
        assert len({repr(verdict) for verdict in verdicts}) == 1
        return verdicts[0]

    def commit(self, transaction):
        assert self.order(self.prepare(transaction)) is None

    def join(self):
        self.nodes.append(self.make())
        self.nodes[-1].enter_cluster(len(self.nodes), 1)
        self.nodes[-1].import_replicated(self.nodes[0].export_replicated())

    def rows(self, table):
        first, *others = [node.tables[table].rows_at() for node in self.nodes]
        assert all(rows == first for rows in others)
        return sorted(first.values())


@pytest.fixture
def cluster(make_database):
    return Cluster(make_database)


def test_new_tables_get_their_ids_from_the_log(cluster):
    proposals = [
        cluster.prepare(cluster.begin(f"CREATE TABLE {name} (id int PRIMARY KEY)", node, **{name: {node: (node,)}}))
        for node, name in enumerate("ab")
    ]
    assert [cluster.order(proposal) for proposal in proposals] == [None, None]
    assert (cluster.rows("a"), cluster.rows("b")) == ([(0,)], [(1,)])


def test_rows_that_change_before_the_commit_are_converted(cluster):
    migration = cluster.begin("ALTER TABLE t ALTER v TYPE text USING 'n' || v")
    cluster.commit(cluster.begin(node=1, t={1: None, 2: (2, 21), 3: (3, 30)}))
    cluster.commit(migration)
    assert cluster.rows("t") == [(2, "n21"), (3, "n30")]


def test_a_type_change_sends_values_only_if_one_differs(cluster):
    def sent(proposal):
        return proposal[1].definitions.resolved.tables[0].mapping.computed.by_key()

    assert sent(cluster.prepare(cluster.begin("ALTER TABLE t ALTER v TYPE bigint"))) == {}
    migration = cluster.begin("ALTER TABLE t ALTER v TYPE bigint USING CASE WHEN v < 0 THEN 0 ELSE v END")
    cluster.commit(cluster.begin(t={3: (3, -5)}))
    proposal = cluster.prepare(migration)
    assert sent(proposal) == {1: (10,), 2: (20,), 3: (0,)}
    assert cluster.order(proposal) is None
    assert cluster.rows("t") == [(1, 10), (2, 20), (3, 0)]


@pytest.mark.parametrize("ddl", ["ADD CHECK (v > 0)", "ALTER v SET NOT NULL", "ALTER v TYPE smallint"])
def test_a_write_after_the_validation_aborts_the_entry(cluster, ddl):
    proposal = cluster.prepare(cluster.begin(f"ALTER TABLE t {ddl}"))
    cluster.commit(cluster.begin(t={3: (3, 30)}))
    cluster.join()
    assert isinstance(cluster.order(proposal), ConflictError)


@pytest.mark.parametrize(
    ("ddl", "row"),
    [
        ("ALTER TABLE t ADD n int NOT NULL DEFAULT 2 + 3", (3, 30, 5)),
        ("ALTER TABLE t DROP v", (3,)),
        ("ALTER TABLE t RENAME v TO w", (3, 30)),
        ("ALTER TABLE t ADD CHECK (v < 0) NOT VALID", (3, 30)),
        ("CREATE UNIQUE INDEX ON t (v)", (3, 30)),
    ],
)
def test_a_write_does_not_abort_ddl_that_evaluates_no_rows(cluster, ddl, row):
    proposal = cluster.prepare(cluster.begin(ddl))
    cluster.commit(cluster.begin(t={3: (3, 30)}))
    assert cluster.order(proposal) is None
    assert cluster.rows("t")[-1] == row


def test_a_unique_index_meets_the_rows_at_its_position(cluster):
    proposal = cluster.prepare(cluster.begin("CREATE UNIQUE INDEX ON t (v)"))
    cluster.commit(cluster.begin(t={3: (3, 20)}))
    assert isinstance(cluster.order(proposal), IntegrityError)


def test_new_values_under_the_same_definition_abort_a_validation(cluster):
    proposal = cluster.prepare(cluster.begin("ALTER TABLE t ALTER v SET NOT NULL"))
    cluster.commit(cluster.begin("ALTER TABLE t DROP v, ADD v int"))
    cluster.join()
    assert isinstance(cluster.order(proposal), ConflictError)


def test_validate_constraint_is_aborted_if_the_constraint_was_absent_meanwhile(cluster):
    add = "ALTER TABLE t ADD CONSTRAINT positive CHECK (v > 0) NOT VALID"
    cluster.commit(cluster.begin(add))
    proposal = cluster.prepare(cluster.begin("ALTER TABLE t VALIDATE CONSTRAINT positive"))
    for step in (("ALTER TABLE t DROP CONSTRAINT positive", {}), ("", {"t": {3: (3, -1)}}), (add, {})):
        cluster.commit(cluster.begin(step[0], **step[1]))
    cluster.join()
    assert isinstance(cluster.order(proposal), ConflictError)


def test_a_parent_that_is_deleted_and_rewritten_meets_a_new_child(cluster):
    migration = cluster.begin(t={1: None})
    execute_ddl(migration, "ALTER TABLE t ADD n int")
    proposal = cluster.prepare(migration)
    cluster.commit(cluster.begin(child={7: (7, 1)}))
    assert isinstance(cluster.order(proposal), IntegrityError)


@pytest.mark.parametrize("has_level_5", [False, True])
def test_a_rewrite_to_an_equal_definition_aborts_other_ddl(cluster, has_level_5):
    for node in cluster.nodes:
        node.features.rules = EntryRules(marks_redefinitions=has_level_5)
    proposal = cluster.prepare(cluster.begin("ALTER TABLE child ADD n int"))
    anew = (
        "ALTER TABLE child DROP CONSTRAINT child_parent_fkey; ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES t"
    )
    cluster.commit(cluster.begin(anew, node=1))
    assert "table child was dropped or changed" in str(cluster.order(proposal))


def test_a_new_index_is_filled_only_for_a_statement_that_uses_it(cluster):
    migration = cluster.begin(
        "ALTER TABLE t ADD n int DEFAULT 1; ALTER TABLE t ALTER n DROP DEFAULT; CREATE INDEX ON t (n)"
    )
    (altered,) = migration.catalog.altered.values()
    assert not altered.store.lookup(altered.store.indexes["t_n_idx"], [1])
    assert sorted(migration.rows(migration.table("t"))) == [(1, 10, 1), (2, 20, 1)]
    assert altered.store.lookup(altered.store.indexes["t_n_idx"], [1]) == [1, 2]


@pytest.mark.parametrize("arrival", ["entry", "snapshot"])
def test_local_rows_in_doubt_reach_their_table_under_another_id(cluster, arrival):
    create = "CREATE LOCAL TABLE {} (id int PRIMARY KEY)".format
    _, lost = cluster.prepare(cluster.begin(create("mine"), mine={1: (1,)}))
    cluster.commit(cluster.begin(create("theirs"), 1))
    origin, other = cluster.nodes
    origin.abort_prepared(lost)
    for _ in range(2):  # a checkpoint writes the record again
        record = changes_to_wire(lost.kept_changes), lost.definitions.resolved.to_bytes()
        origin.abort_prepared(lost)
        lost = Replay(origin).prepare(*record)
    position = origin.applied_position + 1
    assert apply_prepared(other, position, lost) is None
    if arrival == "entry":
        assert apply_prepared(origin, position, lost, is_origin=True) is None
    else:
        origin.import_replicated(other.export_replicated(), [lost])
    assert (origin.tables["mine"].rows_at(), origin.tables["theirs"].rows_at()) == ({1: (1,)}, {})


def after_restart(origin, prepared, ddl):
    """Restore a commit from its record twice, because a checkpoint writes the record again."""
    for _ in range(2):
        record = changes_to_wire(prepared.kept_changes)
        origin.abort_prepared(prepared)
        prepared = Replay(origin).prepare(record, ddl)
    return prepared


@pytest.mark.parametrize("arrival", ["entry", "snapshot"])
@pytest.mark.parametrize(
    ("conflict", "undo"),
    [
        ("CREATE LOCAL TABLE mine (other text)", "DROP TABLE mine"),
        ("ALTER TABLE wider ADD n text; CREATE INDEX ON wider (n)", "ALTER TABLE wider DROP n"),
        ("ALTER TABLE wider RENAME TO away", "ALTER TABLE away RENAME TO wider"),
    ],
)
def test_local_rows_in_doubt_outlast_a_conflict_that_disappears(cluster, conflict, undo, arrival):
    origin, other = cluster.nodes
    cluster.commit(
        cluster.begin("CREATE LOCAL TABLE kept (id int PRIMARY KEY); CREATE LOCAL TABLE wider (id int PRIMARY KEY)")
    )
    ddl = "CREATE LOCAL TABLE mine (id int PRIMARY KEY REFERENCES kept); ALTER TABLE wider ADD v int"
    _, lost = cluster.prepare(cluster.begin(ddl, kept={1: (1,)}, mine={1: (1,)}, wider={1: (1, 5)}))
    cluster.commit(cluster.begin(conflict, 1))
    restored = after_restart(origin, lost, lost.definitions.resolved.to_bytes())
    with pytest.raises(ConflictError):
        cluster.begin(kept={1: (1,)}).commit()
    cluster.commit(cluster.begin(undo, 1))
    position = origin.applied_position + 1
    assert apply_prepared(other, position, lost) is None
    if arrival == "entry":
        assert apply_prepared(origin, position, restored, is_origin=True) is None
    else:
        origin.import_replicated(other.export_replicated(), [restored])
    assert [origin.tables[name].rows_at() for name in ("kept", "mine", "wider")] == [{1: (1,)}, {1: (1,)}, {1: (1, 5)}]


def test_local_rows_in_doubt_are_dropped_if_the_conflict_stays(cluster):
    origin, _ = cluster.nodes
    cluster.commit(cluster.begin("CREATE LOCAL TABLE kept (id int PRIMARY KEY, v int)"))
    _, lost = cluster.prepare(cluster.begin("CREATE INDEX i ON t (v)", kept={1: (1, 1)}))
    cluster.commit(cluster.begin("CREATE INDEX i ON child (parent)", 1))
    restored = after_restart(origin, lost, lost.definitions.resolved.to_bytes())
    assert isinstance(cluster.order((origin, restored)), ConflictError)
    assert not origin.tables["kept"].rows_at() and not origin.tables["kept"].reserved


def test_local_rows_of_ddl_as_text_outlast_a_conflict_that_disappears(cluster):
    origin, _ = cluster.nodes
    ddl = "CREATE LOCAL TABLE mine (id int PRIMARY KEY)"
    _, lost = cluster.prepare(cluster.begin(ddl, mine={1: (1,)}))
    parts = [text_ddl.fingerprint(origin.dictionary), [marked(ddl)], [], lost.to_bytes()]
    cluster.commit(cluster.begin("CREATE INDEX mine ON t (v)", 1))
    restored = after_restart(origin, lost, [ddl])
    cluster.commit(cluster.begin("DROP INDEX mine", 1))
    assert text_ddl.read_entry(origin, origin.applied_position + 1, 0, parts)(restored) is None
    assert origin.tables["mine"].rows_at() == {1: (1,)}


def test_a_truncated_entry_is_refused(cluster):
    _, prepared = cluster.prepare(cluster.begin("ALTER TABLE t ALTER v TYPE text"))
    with pytest.raises(ProtocolError):
        ResolvedDdl.from_bytes(prepared.definitions.resolved.to_bytes()[:-9])
