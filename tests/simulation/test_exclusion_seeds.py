"""R1 for EXCLUDE constraints, and their locks, under crashes, partitions and changes of leader."""

from itertools import combinations

import pytest

from exdbsim.checks import Violation
from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.lock_world import KEYS, SESSIONS, LockWorld, Session, SimulatedHost
from exdbsim.runs import first_failure, run_seed
from exdbsql.cluster.locks.overlap import ALL, OverlappingKeys
from exdbsql.engine.txn.writes.references import set_constraints
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.isolation.lock_modes import EXCLUSION, EXCLUSIVE
from exdbsql.schema.types.type_names import parse_type

ONCE = "CONSTRAINT once EXCLUDE USING gist (during WITH &&, int4range(room, room + 1) WITH =) WHERE (id >= 0)"


class Bookings(EngineMachine):
    """Bookings are made, moved, swapped and cancelled. The constraint is deferred in half of the transactions."""

    schema = f"{SCHEMA} CREATE TABLE booking (id int PRIMARY KEY, room int, during int4range, {ONCE} DEFERRABLE);"
    ddl_share = 0

    def _works(self):
        return (self._book,)

    def _book(self, transaction, rng):
        if self._is_constrained(transaction.dictionary) and rng.random() < 0.5:
            set_constraints(transaction, None, deferred=True)
        for _ in range(rng.randrange(1, 3)):
            number, start = rng.getrandbits(20), rng.randrange(16)
            during = f"int4range({start}, {start + rng.randrange(1, 5)})"
            statements = (
                f"INSERT INTO booking VALUES ({number}, {rng.randrange(2)}, {during})",
                f"UPDATE booking SET room = 1 - room WHERE during && {during}",
                f"UPDATE booking SET during = {during} WHERE id = (SELECT min(id) FROM booking WHERE id > {number})",
                f"DELETE FROM booking WHERE during && int4range({start - 4}, {start + 8})",
            )
            self._run(transaction, rng.choices(statements, (6, 1, 2, 3))[0])

    def _is_constrained(self, dictionary):
        return "once" in dictionary.indexes

    def _look(self):
        super()._look()
        rows = self.engine.tables["booking"].rows_at().values() if self._is_constrained(self.engine.dictionary) else ()
        for (_, room, one), (_, other_room, other) in combinations(rows, 2):
            assert room != other_room or one.upper <= other.lower or other.upper <= one.lower, "a double booking"


class PlainBookings(Bookings):
    """The constraint is immediate and has no expressions. Only then does the fast check decide an entry alone."""

    schema = (
        f"{SCHEMA} CREATE TABLE booking (id int PRIMARY KEY, room int, during int4range,"
        "CONSTRAINT once EXCLUDE USING gist (during WITH &&, room WITH =));"
    )

    def _works(self):
        return self._book, self._book_next_room

    def _book_next_room(self, transaction, rng):
        """Concurrent transactions choose the same room."""
        room, start = "coalesce(max(room), 0) + 1", rng.randrange(3)
        self._run(
            transaction, f"INSERT INTO booking SELECT {rng.getrandbits(20)}, {room}, int4range({start}, 4) FROM booking"
        )


class Migrations(Bookings):
    """The constraint is added and dropped while the rows change."""

    def _works(self):
        return self._book, self._book, self._book, self._migrate

    def _migrate(self, transaction, rng):
        if self._is_constrained(transaction.dictionary):
            text = "ALTER TABLE booking DROP CONSTRAINT once"
        else:
            text = f"ALTER TABLE booking ADD {ONCE} DEFERRABLE"
        transaction.execute_ddl(parse_ddl(text)[0])


class BookingSession(Session):
    """Locks ranges instead of rows. Its last range contains the key that it increments. Some escalate."""

    space = (EXCLUSION, 1, ("=", "&&"))

    def make_plan(self, rng):
        self.key = rng.choice(KEYS)
        points = rng.choices(KEYS, k=rng.randrange(4)) + [self.key]
        texts = [f"[{point - rng.random():.2f},{point + rng.random():.2f}]" for point in points]
        self.plan = [((1, parse_type("numrange").coerce(text)), EXCLUSIVE) for text in texts]
        if rng.random() < 0.3:
            self.plan.insert(rng.randrange(len(texts)), (ALL, EXCLUSIVE))

    def excludes(self, key, mode):
        if key is ALL:
            return ALL in self.held
        return any(held.lower <= key[1].upper and key[1].lower <= held.upper for _, held in filter(None, self.held))


class BookingWorld(LockWorld):
    def equip(self, node):
        self.hosts[node.id] = SimulatedHost(self, node)
        self.sessions += [BookingSession(self, node, number) for number in range(SESSIONS)]


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(3), marks=pytest.mark.slow), pytest.param(range(3, 60), marks=pytest.mark.soak)],
    ids=["few", "many"],
)
def test_no_node_has_a_double_booking(seeds):
    for seed in seeds:
        run_seed(seed, machine=(Bookings, Migrations, PlainBookings)[seed % 3], disks=seed % 4 > 1)


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 100), marks=pytest.mark.soak)], ids=["few", "many"])
def test_overlapping_ranges_have_one_holder(seeds):
    for seed in seeds:
        BookingWorld(seed).run()


@pytest.mark.parametrize(
    ("rule", "machine"),
    [
        ("txn.integrity.table_code.newest_clash", PlainBookings),
        ("txn.integrity.constraints.newest_violation", Bookings),
        ("txn.integrity.exclusions.mutual_clash", Bookings),
        ("mvcc.tables.exclusion_index.SearchedEntries.first_clash", Migrations),
    ],
    ids=["fast check", "certification", "rows of one commit", "validation by DDL"],
)
@pytest.mark.soak
def test_a_broken_check_is_found(monkeypatch, rule, machine):
    monkeypatch.setattr(f"exdbsql.engine.{rule}", lambda *arguments: None)
    assert first_failure(range(30), lambda replica: None, machine, says="a double booking") is not None


@pytest.mark.parametrize("method", ["isdisjoint", "update"], ids=["only equal keys conflict", "outdated index"])
@pytest.mark.slow
def test_a_broken_lock_is_found(monkeypatch, method):
    monkeypatch.setattr(OverlappingKeys, method, getattr(set, method))
    with pytest.raises(Violation, match="both hold|lost a conflict"):
        [BookingWorld(seed).run() for seed in range(100)]
