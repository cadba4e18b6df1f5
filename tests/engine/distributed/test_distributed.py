"""Dots, version vectors and tombstones (R10), and the rows that an exchange sends."""

import random
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any

import pytest
from exchange_steps import changes_unknown_to, finish, prepare
from hypothesis import given, settings
from hypothesis import strategies as st

from exdbsql.engine.database import Database
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import ConflictError, IntegrityError, ProgrammingError
from exdbsql.schema.threads.steps import run_steps
from logged_ddl import apply_ddl, execute_ddl
from tests.row_writes import writing

DDL = """
create distributed table x (id integer primary key, v text);
create distributed table y (id integer primary key, v text);
create distributed table u (id integer primary key, code integer unique);
create distributed table keyless (v text);
create table r (id integer primary key);
"""
Write = Callable[..., None]


def nodes(count: int) -> list[Database]:
    dictionary = Dictionary().with_all(parse_ddl(DDL))
    return [Database(dictionary, node_id=number, debug=True) for number in range(count)]


def put(db: Database, table: str, *rows: tuple[Any, ...]) -> None:
    store, txn = db.tables[table], db.begin()
    for row in rows:
        if txn.get(store, row[0]) is None:
            writing(txn).insert(store, row)
        else:
            writing(txn).update(store, row[0], row)
    writing(txn).end_statement()
    txn.commit()


def remove(db: Database, table: str, key: Any) -> None:
    txn = db.begin()
    writing(txn).delete(db.tables[table], key)
    txn.commit()


def ship(tables: Sequence[str], source: Database, target: Database) -> list[Any]:
    """Everything that `source` has and `target` lacks; returns the rows that travelled."""
    vectors = target.exchange.vectors(tables)
    shipments = [changes_unknown_to(source, table, vectors[table]) for table in tables]
    prepare(target, "op", source.node_id, shipments)
    finish(target, "op", True)
    return [change[1] for shipment in shipments for change in shipment.changes]


def rows(db: Database, table: str) -> list[Any]:
    return sorted(db.begin().rows(db.tables[table]))


def test_the_worked_example_of_the_reference() -> None:
    a, b, c = nodes(3)
    x1, x2, y1 = (1, "x1"), (2, "x2"), (1, "y1")
    put(a, "x", x1)
    put(b, "x", x2)
    assert ship(["x"], a, b) == [x1]
    assert ship(["x"], a, b) + ship(["x"], c, b) == []
    put(a, "y", y1)
    assert ship(["x", "y"], a, b) == [y1]
    assert ship(["x", "y"], a, c) == [x1, y1]
    assert ship(["x", "y"], a, c) + ship(["x", "y"], b, c) == [x2]
    assert rows(c, "x") == [x1, x2]
    assert c.exchange.vectors(["x", "y"]) == {"x": {0: 1, 1: 1}, "y": {0: 1}}
    assert a.exchange.vectors(["x"]) == {"x": {0: 1}}


def test_updates_and_deletes_travel() -> None:
    a, b = nodes(2)
    put(a, "x", (1, "old"), (2, "gone"))
    ship(["x"], a, b)
    put(a, "x", (1, "new"))
    remove(a, "x", 2)
    assert ship(["x"], a, b) == [(1, "new"), None]
    assert rows(b, "x") == [(1, "new")]
    assert ship(["x"], b, a) == []
    put(b, "x", (1, "newer"))
    ship(["x"], b, a)
    assert rows(a, "x") == [(1, "newer")]


def test_a_row_changed_on_both_sides_is_a_conflict_and_voids_everything() -> None:
    a, b = nodes(2)
    put(a, "x", (1, "a"), (3, "fine"))
    put(b, "x", (1, "b"))
    with pytest.raises(ConflictError) as caught:
        ship(["x"], a, b)
    assert (caught.value.table, caught.value.key, caught.value.winner) == ("x", "(id)=(1)", 0)
    assert rows(b, "x") == [(1, "b")]
    assert b.exchange.vectors(["x"]) == {"x": {1: 1}}
    assert not b.tables["x"].reserved


def test_the_error_tells_of_all_rows_that_conflict() -> None:
    """Whoever says which side to keep decides about all of them."""
    a, b = nodes(2)
    for db in (a, b):
        put(db, "x", *((key, f"of {db.node_id}") for key in range(1, 13)))
        put(db, "y", (1, f"of {db.node_id}"), (2, "both"))
    with pytest.raises(ConflictError) as caught:
        ship(["x", "y"], a, b)
    assert caught.value.key == "(id)=(1)"
    assert (caught.value.detail or "").startswith("13 rows conflict; the others: (id)=(2) of table x, ")
    assert (caught.value.detail or "").endswith("(id)=(10) of table x, and 3 more.")
    assert "SOURCE keeps what node 0 has, KEEP TARGET what node 1 has" in (caught.value.hint or "")


def test_a_deleted_row_that_the_target_still_refers_to_refuses_the_operation() -> None:
    """Also where the deletion cascades: it did at its node, and would do no more if it ran again."""
    a, b = nodes(2)
    for db in (a, b):
        alter(db, "CREATE DISTRIBUTED TABLE parent (id integer PRIMARY KEY)")
        alter(
            db,
            "CREATE DISTRIBUTED TABLE child (id integer PRIMARY KEY, up integer REFERENCES parent ON DELETE CASCADE)",
        )
    put(a, "parent", (1,))
    ship(["parent"], a, b)
    put(b, "child", (7, 1))
    remove(a, "parent", 1)
    with pytest.raises(IntegrityError, match='"child_up_fkey" on table "child"') as caught:
        ship(["parent", "child"], a, b)
    assert (caught.value.sqlstate, caught.value.retryable) == ("23503", False)
    assert "restore that row or delete the referencing rows" in (caught.value.hint or "")
    assert rows(b, "parent") == [(1,)]
    put(a, "parent", (1,))
    ship(["parent", "child"], a, b)
    ship(["parent", "child"], b, a)
    assert rows(a, "child") == [(7, 1)]


def test_a_unique_value_taken_at_the_target_refuses_the_operation() -> None:
    a, b = nodes(2)
    put(a, "u", (1, 10))
    put(b, "u", (2, 10))
    with pytest.raises(IntegrityError) as caught:
        ship(["u"], a, b)
    assert caught.value.constraint == "u_code_key"
    assert "Change one of the rows" in (caught.value.hint or "")


def test_between_prepare_and_verdict_keys_and_values_are_set_aside() -> None:
    a, b = nodes(2)
    put(a, "u", (1, 10))
    prepare(b, "op", 0, [changes_unknown_to(a, "u", {})])
    assert rows(b, "u") == []
    for row in ((1, 99), (5, 10)):
        with pytest.raises(ConflictError):
            put(b, "u", row)
    with pytest.raises(ConflictError):
        prepare(b, "another", 0, [changes_unknown_to(a, "u", {})])
    finish(b, "op", False)
    finish(b, "never heard of", True)
    put(b, "u", (5, 10))
    assert rows(b, "u") == [(5, 10)]


def test_a_transaction_that_runs_meanwhile_meets_the_change_as_a_conflict() -> None:
    a, b = nodes(2)
    put(a, "x", (1, "a"))
    ship(["x"], a, b)
    put(a, "x", (1, "b"))
    txn = b.begin()
    writing(txn).update(b.tables["x"], 1, (1, "mine"))
    writing(txn).end_statement()
    ship(["x"], a, b)
    assert txn.seek(b.tables["x"].primary, 1) == [(1, "mine")]  # type: ignore[arg-type]
    with pytest.raises(ConflictError):
        txn.commit()


def test_tables_of_other_kinds_are_refused_by_name() -> None:
    (a,) = nodes(1)
    assert list(a.exchange.distributed_tables()) == ["x", "y", "u", "keyless"]
    with pytest.raises(ProgrammingError, match="r is REPLICATED"):
        a.exchange.vectors(["r"])
    with pytest.raises(ProgrammingError, match="nope"):
        changes_unknown_to(a, "nope", {})


def test_tables_without_a_key_exchange_by_row_ids() -> None:
    a, b = nodes(2)
    for number, db in enumerate((a, b)):
        db.enter_cluster(number, incarnation=1)
        txn = db.begin()
        writing(txn).insert_many(db.tables["keyless"], [("same",), ("same",)])
        writing(txn).end_statement()
        txn.commit()
    ship(["keyless"], a, b)
    assert len(rows(b, "keyless")) == 4


def test_a_node_that_lost_its_memory_gets_its_own_rows_back() -> None:
    a, b = nodes(2)
    a.enter_cluster(0, incarnation=1)
    put(a, "x", (1, "first life"), (2, "first life"))
    ship(["x"], a, b)
    again = nodes(1)[0]
    again.enter_cluster(0, incarnation=2)
    put(again, "x", (3, "second life"))
    assert ship(["x"], b, again) == [(1, "first life"), (2, "first life")]
    assert ship(["x"], again, b) == [(3, "second life")]
    assert rows(again, "x") == rows(b, "x")
    assert {node_of(origin) for origin in b.exchange.vectors(["x"])["x"]} == {0}


def test_tombstones_go_when_all_know_them_and_a_late_peer_is_compared_in_full() -> None:
    a, b, late = nodes(3)
    put(a, "x", (1, "stays"), (2, "goes"))
    ship(["x"], a, b)
    ship(["x"], a, late)
    remove(a, "x", 2)
    ship(["x"], a, b)
    everybody = [db.exchange.vectors(["x"])["x"] for db in (a, b, late)]
    assert run_steps(a.exchange.forget_tombstones("x", everybody)) == 0, "one of them does not know it"
    assert run_steps(a.exchange.forget_tombstones("x", everybody[:2])) == 1
    ship(["x"], a, late)
    assert rows(late, "x") == [(1, "stays")]
    assert ship(["x"], a, late) == []
    fresh = nodes(1)[0]
    ship(["x"], late, fresh)
    assert rows(fresh, "x") == [(1, "stays")]
    assert ship(["x"], b, fresh) == [], "its vector covers the deletion by now"


def test_a_deletion_beside_ddl_outside_a_cluster_leaves_a_tombstone() -> None:
    a, b = nodes(2)
    put(a, "x", (1, "stays"), (2, "goes"))
    ship(["x"], a, b)
    for db in (a, b):
        txn = db.begin()
        if db is a:
            writing(txn).delete(a.tables["x"], 2)
        execute_ddl(txn, "alter table x add w integer")
        txn.commit()
    ship(["x"], a, b)
    assert rows(b, "x") == [(1, "stays", None)]


def test_a_row_that_comes_and_goes_beside_ddl_keeps_its_old_tombstone() -> None:
    (a,) = nodes(1)
    put(a, "x", (1, "stays"), (2, "goes"))
    remove(a, "x", 2)
    tombstone, txn = a.tables["x"].distributed.get(2), a.begin()
    writing(txn).insert(a.tables["x"], (2, "again"))
    writing(txn).delete(a.tables["x"], 2)
    execute_ddl(txn, "alter table x add w integer")
    txn.commit()
    assert a.tables["x"].distributed.get(2) == tombstone


def unknown_to(dots, vector):
    return [one for batch in dots.batches_unknown_to(vector) for one in batch]


def test_finding_what_is_unknown_looks_at_nothing_else() -> None:
    dots = Dots()
    dots.record([(key, (0, key + 1)) for key in range(5000)])

    class Counted(dict):  # type: ignore[type-arg]
        looks = 0

        def get(self, key: Any, default: Any = None) -> Any:
            Counted.looks += 1
            return super().get(key, default)

    dots.storage.by_key = Counted(dots.storage.by_key)
    assert unknown_to(dots, {0: 4990}) == [(key, (0, key + 1)) for key in range(4990, 5000)]
    assert Counted.looks == 0


@pytest.mark.sampled
@given(st.lists(st.lists(st.tuples(st.integers(0, 9), st.integers(0, 2)), max_size=12), max_size=12))
def test_many_dots_are_recorded_like_one_after_another(commits: list[list[tuple[int, int]]]) -> None:
    """Whatever commits and exchanges bring, in whatever order: the vector, the rows' dots, and what is found by them."""
    one_by_one, together = Dots(), Dots()
    counters = iter(range(1, 1000))
    made = [{key: (origin, next(counters)) for key, origin in commit} for commit in commits]
    for dots in [list(commit.items()) for commit in (*made[::2], *made[1::2])]:
        for dot in dots:
            one_by_one.record([dot])
        if dots:
            together._record_many(dots)
        assert one_by_one.storage.by_key == together.storage.by_key
        assert one_by_one.vector == together.vector
        for upto in (0, 5, 50):
            vector = dict.fromkeys(range(3), upto)
            assert unknown_to(one_by_one, vector) == unknown_to(together, vector)


def test_replaced_dots_leave_the_log() -> None:
    dots = Dots()
    for counter in range(1, 5001):
        dots.record([(counter % 7, (0, counter))])
    assert list(map(len, dots.storage._logs[0].values())) == [7]
    assert sorted(counter for _, (_, counter) in unknown_to(dots, {})) == list(range(4994, 5001))


def test_lives_without_a_standing_dot_leave_no_log() -> None:
    """A node that restarts often changes the same rows under a new origin each time."""
    dots = Dots()
    for life in range(1, 1001):
        dots.record([(key, (life << 16, key + 1)) for key in range(3)])
    assert list(dots.storage._logs) == [1000 << 16]
    assert [dot for _, dot in unknown_to(dots, {})] == [(1000 << 16, n) for n in (1, 2, 3)]
    assert len(dots.vector) == 1000


@pytest.mark.sampled
@settings(max_examples=40, deadline=None)
@given(st.integers(0, 10_000))
def test_any_order_of_exchanges_converges(seed: int) -> None:
    """Rows have one writer each, so nothing conflicts; whoever passes them on, all end with the same."""
    rng = random.Random(seed)
    cluster = nodes(3)
    for step in range(40):
        db = rng.choice(cluster)
        if rng.random() < 0.6:
            key = rng.randrange(4) * 3 + db.node_id
            if rng.random() < 0.3 and key in db.tables["x"].rows_at():
                remove(db, "x", key)
            else:
                put(db, "x", (key, f"{step}"))
        else:
            other = rng.choice([node for node in cluster if node is not db])
            ship(["x"], db, other)
            vector, mine = (one.exchange.vectors(["x"])["x"] for one in (other, db))
            assert all(vector.get(origin, 0) >= counter for origin, counter in mine.items())
    for source in (*cluster, *cluster):
        for target in cluster:
            if source is not target:
                ship(["x"], source, target)
    assert rows(cluster[0], "x") == rows(cluster[1], "x") == rows(cluster[2], "x")
    assert ship(["x"], cluster[0], cluster[1]) == []


# ---- tables that are altered meanwhile ----


def alter(db: Database, text: str) -> None:
    """As the log applies it."""
    verdict = apply_ddl(db, db.applied_position + 1, text)
    assert verdict is None, verdict


ALTERED = [
    ("ALTER TABLE x ADD COLUMN w integer NOT NULL DEFAULT 7", (1, "one", 7)),
    ("ALTER TABLE x DROP COLUMN v", (1,)),
    ("ALTER TABLE x ADD COLUMN w integer DEFAULT 7, DROP COLUMN v", (1, 7)),
    ("ALTER TABLE x RENAME COLUMN v TO text", (1, "one")),
    ("ALTER TABLE x RENAME TO z", (1, "one")),
]


@pytest.mark.parametrize(("text", "row"), ALTERED)
def test_rows_of_another_form_are_refused_until_both_sides_have_the_same(text: str, row: tuple[Any, ...]) -> None:
    """Also where the forms have the same number of columns, so that the rows would fit."""
    a, b = nodes(2)
    put(a, "x", (1, "one"))
    shipment = changes_unknown_to(a, "x", {})
    alter(b, text)
    (name,) = [table.name for table in b.dictionary.tables.values() if table.id == a.dictionary.tables["x"].id]
    if name == "x":
        with pytest.raises(ConflictError, match="being altered: node 0") as caught:
            prepare(b, "op", 0, [shipment])
        assert caught.value.retryable
    alter(a, text)
    ship([name], a, b)
    assert rows(a, name) == rows(b, name) == [row]


def test_another_table_of_the_same_name_does_not_get_the_rows() -> None:
    a, b = nodes(2)
    put(a, "x", (1, "one"))
    for text in ("DROP TABLE x", "CREATE DISTRIBUTED TABLE x (id integer primary key, v text)"):
        alter(b, text)
    with pytest.raises(ConflictError, match="being altered"):
        ship(["x"], a, b)


@pytest.mark.parametrize(("text", "row"), ALTERED)
def test_what_was_prepared_is_taken_in_the_new_form(text: str, row: tuple[Any, ...]) -> None:
    a, b = nodes(2)
    put(a, "x", (1, "one"), (2, "two"))
    ship(["x"], a, b)
    put(a, "x", (1, "one"))
    remove(a, "x", 2)
    put(a, "y", (1, "one"))
    shipments = [changes_unknown_to(a, table, b.exchange.vectors([table])[table]) for table in ("x", "y")]
    prepare(b, "op", 0, shipments)
    alter(b, text)
    (name,) = [table.name for table in b.dictionary.tables.values() if table.id == a.dictionary.tables["x"].id]
    with pytest.raises(ConflictError, match="outcome is not known"):  # it is still set aside
        remove(b, name, 1)
    finish(b, "op", True)
    assert rows(b, name) == [row] and rows(b, "y") == [(1, "one")]
    remove(b, name, 1)
    alter(a, text)
    assert a.exchange.vectors([name])[name].items() <= b.exchange.vectors([name])[name].items()
    ship([name], b, a)
    assert rows(a, name) == rows(b, name) == []


@pytest.mark.parametrize(("text", "row"), ALTERED)
def test_the_local_part_of_a_commit_is_there_although_its_table_is_altered_before_the_verdict(
    text: str, row: tuple[Any, ...]
) -> None:
    (a,) = nodes(1)
    txn = a.begin()
    writing(txn).insert(a.tables["x"], (1, "one"))
    writing(txn).insert(a.tables["r"], (1,))
    writing(txn).end_statement()
    prepared = a.prepare_commit(txn)
    alter(a, text)
    assert a.apply_write_set(a.applied_position + 1, 0, prepared.write_set, prepared) is None
    (name,) = [table.name for table in a.dictionary.tables.values() if table.name in ("x", "z")]
    assert rows(a, name) == [row] and rows(a, "r") == [(1,)]


@pytest.mark.parametrize(
    "text",
    [
        "ALTER TABLE n ADD COLUMN w integer DEFAULT 1 / 0",
        "ALTER TABLE n ADD COLUMN w integer GENERATED ALWAYS AS (100 / v) STORED",
        "ALTER TABLE n ADD COLUMN w integer NOT NULL DEFAULT nullif(1, 1)",
        "ALTER TABLE n ADD COLUMN w integer DEFAULT 3, ADD CHECK (w < v)",
        "ALTER TABLE n ALTER COLUMN v SET DATA TYPE smallint",
        "CREATE INDEX by_quotient ON n ((100 / v))",
    ],
)
def test_the_verdict_on_a_definition_does_not_depend_on_rows_that_other_nodes_lack(text: str) -> None:
    """R2: one node has a row that does not fit, the other none at all."""
    databases = nodes(2)
    for db in databases:
        db.in_cluster = True
        alter(db, "CREATE DISTRIBUTED TABLE n (id integer primary key, v integer)")
    put(databases[0], "n", (1, 0), (2, 100000))
    verdicts = [repr(apply_ddl(db, db.applied_position + 1, text)) for db in databases]
    assert verdicts[0] == verdicts[1]
    assert databases[0].dictionary.digest() == databases[1].dictionary.digest()


@pytest.mark.parametrize(
    "action",
    ["COLUMN id TO number", "COLUMN v TO w", "COLUMN code TO word", "CONSTRAINT n_code_key TO the_code", "TO m"],
)
def test_renaming_is_nothing_that_rows_decide_about(action: str) -> None:
    """Also of what may not be NULL, is unique, or has a constraint: it was refused as if that had been added."""
    (db,) = nodes(1)
    db.in_cluster = True
    alter(db, "CREATE DISTRIBUTED TABLE n (id integer PRIMARY KEY, v integer NOT NULL CHECK (v > 0), code text UNIQUE)")
    put(db, "n", (1, 5, "a"))
    before = db.exchange.vectors(["n"])["n"]
    alter(db, f"ALTER TABLE n RENAME {action}")
    (name,) = {"n", "m"} & set(db.tables)
    assert rows(db, name) == [(1, 5, "a")]
    assert db.exchange.vectors([name])[name] == before
    with pytest.raises(IntegrityError):
        put(db, name, (2, 5, "a"))


def test_keeping_the_source_replaces_an_equal_row_with_another_text() -> None:
    dictionary = Dictionary().with_all(parse_ddl("create distributed table x (n numeric primary key)"))
    a, b = (Database(dictionary, node_id=number, debug=True) for number in range(2))
    put(a, "x", (Decimal("1.0"),))
    put(b, "x", (Decimal("1.00"),))
    prepare(b, "op", 0, [changes_unknown_to(a, "x", {})], keep="source")
    finish(b, "op", True)
    assert str(rows(b, "x")[0][0]) == "1.0"
