"""Random DDL, writes, savepoints, old readers and restarts, compared with a list of columns and a dict of rows."""

from copy import deepcopy
from itertools import count
from random import Random

import pytest

import exdbsql
from exdbsql.engine.ddl import truncation
from exdbsql.engine.mvcc.memory import converting_rows, table_scans
from exdbsql.engine.mvcc.moves import is_settled
from exdbsql.engine.mvcc.tables.index import OUTSIDE
from exdbsql.engine.placement import settings

INDEXES = ("(a)", "(a, s DESC)", "(lower(s)) WHERE a > 1", "USING gin (tags)")


class Model:
    """The columns by permanent label, with their names and defaults, and the rows by id."""

    def __init__(self):
        self.names = {name: name for name in ("x0", "id", "x1", "a", "s", "tags")}
        self.defaults, self.rows, self.index, self.is_checked = {}, {}, "i", False

    def tuples(self, test=lambda row: True):
        return [tuple(map(row.get, self.names)) for _, row in sorted(self.rows.items()) if test(row)]


def plain(rows):
    return [tuple(one if isinstance(one, int | str | None) else tuple(one) for one in row) for row in rows]


class Run:
    def __init__(self, seed, folder):
        self.rng, self.folder, self.numbers = Random(seed), folder, count(20)
        self.model, self.saved, self.readers = Model(), [], []
        self.locks = self.rng.choice(("wait", "optimistic"))
        self.connect()
        kind, key = ("", "LOCAL", "", "DISTRIBUTED")[seed % 4], "UNIQUE" if seed % 3 == 2 else "PRIMARY KEY"
        self.sql(f"CREATE {kind} TABLE t (x0 int, id int {key}, x1 int, a int, s varchar(9), tags int[])")
        if kind != "DISTRIBUTED":
            self.sql("ALTER TABLE t ADD EXCLUDE USING gist (int4range(id, id + 1) WITH &&)")
        for index in INDEXES:
            self.sql(f"CREATE INDEX ON t {index}")
        self.sql("CREATE UNIQUE INDEX i ON t ((id + 1))")
        self.insert(60)

    def connect(self):
        self.con = exdbsql.connect(self.folder)
        self.con.autocommit = True
        self.engine = self.con._session.engine
        self.sql(f"SET row_locks = {self.locks}")

    def sql(self, text):
        return self.con.execute(text.format_map(self.model.names))

    def insert(self, most=0):
        rng, model = self.rng, self.model
        ids = [one for one in rng.sample(range(150), most or rng.choice((1, 3, 40))) if one not in model.rows]
        rows = [{"id": one, "a": rng.randrange(5), "s": f"S{one % 7}", "tags": (one % 30,)} for one in ids]
        if rows:
            values = ", ".join("({id}, {a}, '{s}', ARRAY[{tags[0]}])".format_map(row) for row in rows)
            self.sql("INSERT INTO t ({id}, {a}, {s}, {tags}) VALUES " + values)
            model.rows |= {row["id"]: model.defaults | row for row in rows}

    def change(self):
        rng, rows = self.rng, self.model.rows
        high = (low := rng.randrange(150)) + rng.choice((3, 6, 40))
        where, ids = f"WHERE {{id}} BETWEEN {low} AND {high}", [one for one in rows if low <= one <= high]
        if rng.random() < 0.3:
            self.sql(f"DELETE FROM t {where}")
            for one in ids:
                del rows[one]
            return
        label, value = rng.choice(["a", "a", *self.extras()]), rng.randrange(5)
        self.sql(f"UPDATE t SET {{{label}}} = {value}, {{tags}} = ARRAY[{value}] {where}")
        for one in ids:
            rows[one] |= {label: value, "tags": (value,)}

    def extras(self):
        return [label for label in self.model.names if label.startswith("x")]

    def add_or_drop(self):
        model, number = self.model, next(self.numbers)
        if len(self.extras()) > self.rng.randrange(4):
            self.sql(f"ALTER TABLE t DROP {model.names.pop(self.rng.choice(self.extras()))}")
            return
        name = next(name for at in count() if (name := f"x{at}") not in model.names.values())
        default = self.rng.choice((None, number))
        self.sql(f"ALTER TABLE t ADD {name} int" + (f" NOT NULL DEFAULT {default}" if default else ""))
        model.names[f"x{number}"] = name
        for row in (model.defaults, *model.rows.values()):
            row[f"x{number}"] = default

    def swap_names(self):
        names = self.model.names
        one, other = self.rng.sample(list(names), 2)
        for old, new in ((names[one], "spare"), (names[other], names[one]), ("spare", names[other])):
            self.sql(f"ALTER TABLE t RENAME {old} TO {new}")
        names[one], names[other] = names[other], names[one]

    def redefine(self):
        rng, model, number = self.rng, self.model, next(self.numbers)
        label = rng.choice(self.extras() or ["a"])
        match rng.randrange(7):
            case 0:
                self.sql(f"ALTER TABLE t ALTER {{s}} TYPE {rng.choice(('text', f'varchar({number})'))}")
            case 1:
                self.sql(f"ALTER TABLE t ALTER {{a}} {rng.choice(('SET', 'DROP'))} NOT NULL")
            case 2:
                added = f"ADD CONSTRAINT c CHECK ({{a}} >= 0) {rng.choice(('', 'NOT VALID'))}"
                self.sql("ALTER TABLE t " + ("DROP CONSTRAINT c" if model.is_checked else added))
                model.is_checked = not model.is_checked
            case 3:
                self.sql(f"ALTER INDEX {model.index} RENAME TO i{number}")
                model.index = f"i{number}"
            case 4:
                self.sql(f"ALTER TABLE t ALTER {{{label}}} SET DEFAULT {number}")
                model.defaults[label] = number
            case 5:
                self.sql(f"CREATE {rng.choice(('', 'UNIQUE'))} INDEX ON t ({{{label}}}, {{id}})")
            case 6:
                self.sql(f"ALTER TABLE t ALTER {{a}} TYPE {rng.choice(('int', 'bigint'))} USING 4 - {{a}}")
                for row in model.rows.values():
                    row["a"] = 4 - row["a"]

    def truncate(self):
        self.sql("TRUNCATE t")
        self.model.rows.clear()
        self.insert(40)

    def control(self):
        depth, choice = len(self.saved), self.rng.random()
        if not depth or choice < 0.2:
            self.sql(f"SAVEPOINT s{depth}" if depth else "BEGIN")
            self.saved.append(deepcopy(self.model))
        elif choice < 0.5:
            self.sql(f"ROLLBACK TO s{depth - 1}" if depth > 1 else "ROLLBACK")
            self.model = self.saved.pop()
        else:
            self.sql("COMMIT")
            self.saved = []

    def restart(self):
        if not self.saved and self.rng.random() < 0.5:
            self.con._session._database.storage.write_checkpoint()
            return
        self.close()
        self.model, self.saved = [*self.saved, self.model][0], []
        self.connect()

    def close(self):
        while self.readers:
            self.finish_reader()
        self.con.close()

    def move(self):
        """Move the table to the other place, whatever the open transaction has borrowed from it."""
        store = self.engine.tables["t"]
        if not store.is_on_disk or (self.rng.random() < 0.4 and is_settled(store)):
            list(self.engine.placement.move_steps(store, not store.is_on_disk))

    def read(self):
        """Begin an export and a scan of each ordered index, as a checkpoint and open cursors do."""
        if len(self.readers) > self.rng.randrange(3):
            self.finish_reader()
        txn, store = self.engine.begin(read_only=True), self.engine.tables["t"]
        scans = {None: (row for _, rows in store.export(txn.snapshot, 7) for row in rows)}
        scans |= {index: iter(txn.range(index)) for index in ordered_indexes(store)}
        begun = {index: ([row for _, row in zip(range(3), scan, strict=False)], scan) for index, scan in scans.items()}
        self.readers.append((txn, store, begun, [*self.saved, self.model][0].tuples()))

    def finish_reader(self):
        txn, store, begun, expected = self.readers.pop(0)
        scans = [(index, [*first, *rest]) for index, (first, rest) in begun.items()]
        if txn.can_read(current := self.engine.tables["t"]):
            scans += [(None, txn.rows(current)), *((one, [*txn.range(one)]) for one in ordered_indexes(current))]
        for index, rows in [*scans, (None, txn.rows(store))]:
            wanted = [row for row in expected if index is None or index.value_of(row) is not OUTSIDE]
            assert sorted(plain(rows), key=repr) == sorted(wanted, key=repr), index and index.name
        txn.rollback()

    def compare(self):
        n = self.rng.randrange(5)
        where, test = self.rng.choice(
            [
                ("true", lambda row: True),
                (f"{{a}} = {n}", lambda row: row["a"] == n),
                (f"{{a}} = {n} AND {{s}} > 'S2'", lambda row: row["a"] == n and row["s"] > "S2"),
                (f"lower({{s}}) = 's{n}' AND {{a}} > 1", lambda row: row["s"] == f"S{n}" and row["a"] > 1),
                (f"{{tags}} @> ARRAY[{n}]", lambda row: n in row["tags"]),
                (f"{{id}} + 1 < {n * 9}", lambda row: row["id"] + 1 < n * 9),
            ]
        )
        assert plain(self.sql(f"SELECT * FROM t WHERE {where} ORDER BY {{id}}")) == self.model.tuples(test)
        products = [row["id"] * row["a"] for row in self.model.rows.values()]
        totals = self.sql("SELECT count(*), coalesce(sum({id} * {a}), 0) FROM t").fetchone()
        assert totals == (len(products), sum(products))
        self.engine.tables["t"].check()
        assert self.engine.memory.used == self.engine.tables["t"].size


def ordered_indexes(store):
    return [index for index in (store.primary, *store.indexes.values()) if index and not index.is_inverted]


STEPS = {
    Run.insert: 4,
    Run.change: 8,
    Run.add_or_drop: 5,
    Run.swap_names: 1,
    Run.redefine: 4,
    Run.truncate: 1,
    Run.control: 5,
    Run.restart: 1,
    Run.read: 3,
}


def case(seed, moves):
    is_slow = seed < (2 if moves else 4)
    return pytest.param(seed, moves, marks=pytest.mark.slow if is_slow else pytest.mark.soak)


@pytest.mark.sampled
@pytest.mark.parametrize(("seed", "moves"), [case(seed, moves) for moves in (0, 3) for seed in range(60)])
def test_no_row_is_lost_or_changed(monkeypatch, tmp_path, seed, moves):
    if moves:
        monkeypatch.setattr(
            settings, "DEFAULT", settings.StorageSettings(cache=1 << 20, spill=(9000, None)[seed % 5 % 2])
        )
    monkeypatch.setattr(converting_rows, "STEP_ROWS", 1)
    monkeypatch.setattr(converting_rows, "LONG_STEP_ROWS", 2)
    monkeypatch.setattr(truncation, "FEW_ROWS", 5)
    monkeypatch.setattr(table_scans, "LISTED_ROWS", 5)
    run = Run(seed, tmp_path / "db")
    try:
        for step in run.rng.choices([*STEPS, Run.move], [*STEPS.values(), moves], k=120):
            step(run)
            run.compare()
    finally:
        run.close()
