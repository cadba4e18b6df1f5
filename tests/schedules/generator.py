"""Random schedules. A seed determines each one.

Most schedules consist of *encounters*, in which sessions meet at one row or table in a planned order:

- A holder changes or locks a row, and a waiter requests it. Others commit changes and DDL during the wait.
- A cursor stays open while others commit changes and DDL.
- A holder runs DDL, and a waiter needs its table.

The other schedules interleave random transactions. The outcome of a schedule can depend on races, until
`deciding.decided` has removed the steps that cause them.
"""

import itertools
from random import Random

from .cases import Case
from .targets import REPEATABLE_READ

type Steps = list[tuple[int, str]]

ANY_ORDER = " /* any order */"
"""Marks a statement that locks several rows in an unspecified order."""
AGAIN = " /* again */"
"""Marks the insert of a key that was just deleted or changed."""
ROW_MODES = ("UPDATE", "NO KEY UPDATE", "SHARE", "KEY SHARE")
TABLE_MODES = (
    *("ACCESS SHARE", "ROW SHARE", "ROW EXCLUSIVE", "SHARE UPDATE EXCLUSIVE"),
    *("SHARE", "SHARE ROW EXCLUSIVE", "EXCLUSIVE", "ACCESS EXCLUSIVE"),
)
ACTIONS = ("NO ACTION", "RESTRICT", "CASCADE", "CASCADE", "SET NULL")
COLUMNS = {"item": "id, k, v", "parent": "id, k, v", "child": "id, parent, v"}


def generate(seed: int, *, only_read_committed: bool = False) -> Case:
    return _Generator(seed, only_read_committed).case()


def _by(number: int, statements: list[str]) -> Steps:
    return [(number, sql) for sql in statements]


class _Generator:
    def __init__(self, seed: int, only_read_committed: bool) -> None:
        self.seed, self.random, self.serial = seed, Random(seed), itertools.count(1)
        # Few tables per schedule make conflicts likely.
        self.tables = self.random.choice([["item"], ["item"], ["parent", "child"]])
        self.ddl_share = self.random.choice([0, 0.15, 0.3, 0.4])
        # PostgreSQL shows a rewritten table as empty to an older snapshot, so such schedules rewrite none.
        self.has_snapshots = self.chance(0.12) and not only_read_committed
        self.definitions: list[str] = []
        self.rows: dict[str, str] = {}
        """The first rows of each table."""

    def case(self) -> Case:
        self.create_tables()
        if self.chance(0.15):
            steps = self.interleaving()
        else:
            encounters = self.random.choices([self.row_wait, self.open_cursor, self.table_wait], [5, 4, 2], k=2)
            steps = [step for encounter in encounters for step in encounter(*self.random.sample([1, 2, 3], 3))]
        inserts = [f"INSERT INTO {table} VALUES {rows}" for table, rows in self.rows.items() if rows]
        setup = ["BEGIN", *self.definitions, *inserts, "COMMIT"]
        return Case(
            f"seed-{self.seed}", setup, steps, [f"SELECT * FROM {table}" for table in self.rows if table != "kind"]
        )

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def define(self, sql: str) -> None:
        """Add a definition to the setup, unless it is there."""
        if sql not in self.definitions:
            self.definitions.append(sql)

    def create_tables(self) -> None:
        choice = self.random.choice
        for table in self.tables:
            if table == "child":
                deferral = choice(["", "", " DEFERRABLE INITIALLY DEFERRED"])
                key = f"REFERENCES parent ON DELETE {choice(ACTIONS)} ON UPDATE {choice(ACTIONS)}{deferral}"
                self.define(f"CREATE TABLE child (id int PRIMARY KEY, parent int {key}, v int)")
                self.rows[table] = "(1, 1, 10), (2, 1, 20), (3, 2, 30)"
            else:
                self.define(f"CREATE TABLE {table} (id int PRIMARY KEY, k int UNIQUE, v int)")
                self.rows[table] = "(1, 1, 10), (2, 2, 20), (3, 3, 30)"

    # Encounters

    def row_wait(self, holder: int, waiter: int, third: int) -> Steps:
        table, key = self.random.choice(self.tables), self.random.choice([1, 1, 2, 3])
        later = key % 3 + 1
        first = self.write(table, key) if self.chance(0.75) else [self.row_lock(table, key)]
        request = self.request(table, key, later)
        under_savepoint = self.chance(0.2)
        steps = _by(holder, ["BEGIN", *["SAVEPOINT h"] * under_savepoint, *first])
        if self.chance(0.6):
            after = self.some(lambda: self.work(table, key), 0, 1)
            steps += _by(waiter, [*self.begin(), *self.maybe_undone([request]), *after])
            ending = _by(third, self.some(lambda: [self.row_lock(table, key) + " NOWAIT"], 0, 1))
            ending += _by(waiter, [self.end()])
        else:
            steps, ending = [*steps, (waiter, request)], []
        # SHARE and SHARE ROW EXCLUSIVE conflict with a writer, but not with a locking clause.
        admits_share = request.startswith("SELECT")
        for _ in range(self.random.randint(0, 3)):
            if self.chance(0.4):
                number = holder if admits_share and self.chance(0.7) else third
                is_free = number == holder or first[0].startswith("SELECT")
                steps += _by(number, self.weak_definition(table, admits_share and is_free))
            elif self.chance(0.5):
                steps += _by(holder, self.maybe_undone(self.write(table, key)))
            else:
                steps += _by(third, self.committed(self.write(table, later)))
        steps += _by(holder, ["ROLLBACK TO h"] * (under_savepoint and self.chance(0.6)) + [self.end()])
        return steps + ending

    def open_cursor(self, reader: int, writer: int, third: int) -> Steps:
        choice, table, name = self.random.choice, self.random.choice(self.tables), f"cursor_{next(self.serial)}"
        key, locks = choice([1, 2, 2, 3]), self.chance(0.65)
        rows = choice([f"WHERE id = {key}", "ORDER BY id", "ORDER BY id", "WHERE v < 35 ORDER BY id DESC"])
        clause = f" FOR {choice(('UPDATE', *ROW_MODES))}" if locks else ""
        # Without a locking clause, PostgreSQL's plan decides whether an ordered cursor is updatable.
        is_updatable = locks or "ORDER" not in rows
        declare = f"DECLARE {name} CURSOR FOR SELECT {COLUMNS[table]} FROM {table} {rows}{clause}"
        steps = _by(reader, [*self.begin(), declare, *[f"FETCH 1 FROM {name}"] * self.chance(0.4)])
        for _ in range(self.random.randint(1, 2)):
            ending = []
            for _ in range(self.random.randint(1, 2)):
                if self.chance(0.35):
                    steps += _by(third, self.committed(self.weak_definition(table, True)))
                elif not ending and self.chance(0.3):
                    steps += _by(writer, ["BEGIN", *self.write(table, key)])
                    ending = [(writer, self.end())]
                else:
                    steps += _by(writer, (self.maybe_undone if ending else self.committed)(self.write(table, key)))
            use = [f"FETCH {choice([1, 1, 1, 2]) if 'ORDER' in rows else 1} FROM {name}"] * self.chance(0.85)
            if is_updatable and self.chance(0.55):
                change = choice([f"UPDATE {table} SET v = v + 100", f"UPDATE {table} SET id = id + 10"])
                change = choice([change, change, f"DELETE FROM {table}"])
                cascades = ANY_ORDER if table == "parent" else ""
                use.append(f"{change} WHERE CURRENT OF {name} RETURNING id, v{cascades}")
            elif self.chance(0.2):
                use += self.write(table, key)
            steps += _by(reader, self.maybe_undone(use)) + ending
        return steps + _by(reader, [f"FETCH ALL FROM {name}", self.end()])

    def table_wait(self, holder: int, waiter: int, third: int) -> Steps:
        table, key = self.random.choice(self.tables), self.key()
        before = self.some(lambda: self.write(table, key), 0, 1)
        ddl = self.maybe_undone(self.definition(table))
        after = self.some(lambda: self.work(table, key), 0, 2)
        request = self.random.choice([self.request(table, key, key % 3 + 1), self.statement()])
        if self.chance(0.3):  # The DDL waits.
            steps = _by(waiter, [*self.begin(), request]) + _by(holder, ["BEGIN", *ddl])
            return steps + _by(waiter, [*before, self.end()]) + _by(holder, [*after, self.end()])
        steps = _by(holder, ["BEGIN", *before, *ddl])
        steps += _by(waiter, [request] if self.chance(0.5) else [*self.begin(), request, self.end()])
        return steps + _by(holder, [*after, self.end()]) + _by(third, self.write(table, key))

    def interleaving(self) -> Steps:
        random, steps = self.random, []
        scripts = {number: self.some(self.transaction, 2, 3) for number in range(1, random.randint(2, 3) + 1)}
        while numbers := [number for number, script in scripts.items() if script]:
            # Transactions end late, so that others meet their locks.
            weights = [1 if scripts[number][0] in ("COMMIT", "ROLLBACK") else 4 for number in numbers]
            (number,) = random.choices(numbers, weights)
            steps.append((number, scripts[number].pop(0)))
        return steps

    # Transactions

    def some(self, make, least: int, most: int) -> list[str]:
        return [sql for _ in range(self.random.randint(least, most)) for sql in make()]

    def begin(self) -> list[str]:
        # If a first statement waits for a table, PostgreSQL takes the snapshot before the wait, and exdbsql after it.
        return [REPEATABLE_READ, "SELECT 1"] if self.has_snapshots and self.chance(0.7) else ["BEGIN"]

    def end(self) -> str:
        return "COMMIT" if self.chance(0.88) else "ROLLBACK"

    def committed(self, statements: list[str]) -> list[str]:
        """The statements in one transaction, or each in its own."""
        return ["BEGIN", *statements, "COMMIT"] if len(statements) > 1 and self.chance(0.5) else statements

    def maybe_undone(self, statements: list[str]) -> list[str]:
        if statements and self.chance(0.2):
            return ["SAVEPOINT s", *statements, self.random.choice(["ROLLBACK TO s", "ROLLBACK TO s", "RELEASE s"])]
        return statements

    def transaction(self) -> list[str]:
        table = self.random.choice(self.tables)
        if table == "item" and not self.has_snapshots and self.chance(self.ddl_share / 2):
            return self.rebuild()
        if self.chance(0.2):
            return self.work(table, self.key())
        return ["BEGIN", *self.some(lambda: self.maybe_undone(self.work(table, self.key())), 1, 3), self.end()]

    def work(self, table: str, key: int) -> list[str]:
        if self.chance(self.ddl_share):
            return [self.table_lock()] if self.chance(0.2) else self.definition(table)
        return self.write(table, key) if self.chance(0.3) else [self.statement()]

    def rebuild(self) -> list[str]:
        n = next(self.serial)
        return [
            "BEGIN",
            f"ALTER TABLE item RENAME TO old_{n}",
            f"CREATE TABLE item (id int CONSTRAINT id_{n} PRIMARY KEY, k int CONSTRAINT k_{n} UNIQUE, v bigint)",
            f"INSERT INTO item SELECT id, k, v FROM old_{n}",
            f"DROP TABLE old_{n}",
            self.random.choice(["COMMIT", "COMMIT", "COMMIT", "ROLLBACK"]),
        ]

    # DDL

    def table_lock(self) -> str:
        choice = self.random.choice
        return f"LOCK TABLE {choice(self.tables)} IN {choice(TABLE_MODES)} MODE{choice(['', '', ' NOWAIT'])}"

    def definition(self, table: str) -> list[str]:
        if self.chance(0.35):
            return self.weak_definition(table, True)
        n, alter = next(self.serial), f"ALTER TABLE {table}"
        add = f"{alter} ADD COLUMN x{n} int DEFAULT {n}"
        check = f"{alter} ADD CONSTRAINT check_{n} CHECK (v < {self.random.choice([35, 100, 1000])})"
        renamed = [f"UPDATE {table} SET w = w + 1 WHERE id = {self.key()}"] * self.chance(0.5)
        choices = [
            [add],
            [add, f"{alter} DROP COLUMN x{n}"],
            [f"{alter} ALTER v SET DEFAULT {n}"],
            [check],
            [f"{check} NOT VALID", f"{alter} VALIDATE CONSTRAINT check_{n}"],
            [f"{alter} ALTER v SET NOT NULL"],
            [f"{alter} ALTER v SET NOT NULL", f"{alter} ALTER v DROP NOT NULL"],
            [f"{alter} RENAME v TO w", *renamed, f"{alter} RENAME w TO v"],
        ]
        if not self.has_snapshots:
            choices += [
                [f"{alter} ALTER v TYPE bigint USING v + 1"],
                [f"{alter} ALTER id TYPE bigint"],
                ["TRUNCATE parent, child CASCADE" if table == "parent" else f"TRUNCATE {table} CASCADE"],
            ]
        return self.random.choice(choices)

    def weak_definition(self, table: str, may_exclude_writers: bool) -> list[str]:
        """DDL whose table lock admits cursors and locking clauses."""
        n, alter = next(self.serial), f"ALTER TABLE {table}"
        if may_exclude_writers and self.chance(0.85):
            index = f"CREATE {self.random.choice(['', 'UNIQUE ', 'UNIQUE '])}INDEX index_{n} ON {table} (v)"
            return self.random.choice([self.foreign_key, self.foreign_key, self.trigger, lambda _: [index]])(table)
        if self.chance(0.25):
            return [f"{alter} SET (fillfactor = {50 + n})"]
        rule = self.random.choice(["CHECK (v > 0)", None]) or self.reference(table)
        self.define(f"{alter} ADD CONSTRAINT late_{n} {rule} NOT VALID")
        return [f"{alter} VALIDATE CONSTRAINT late_{n}"]

    def reference(self, table: str) -> str:
        """A foreign key for the second column of a table."""
        if table == "child":
            return "FOREIGN KEY (parent) REFERENCES parent"
        self.define("CREATE TABLE kind (id int PRIMARY KEY)")
        self.rows = {"kind": "(1), (2), (3), (4), (5), (6), (8), (9)"} | self.rows
        return "FOREIGN KEY (k) REFERENCES kind"

    def foreign_key(self, table: str) -> list[str]:
        """Add a foreign key from the table, or to it."""
        name = f"key_{next(self.serial)}"
        if self.chance(0.6):
            source, rule = table, self.reference(table)
        else:
            source = f"{table}_note"
            self.define(f"CREATE TABLE {source} (id int PRIMARY KEY, target int)")
            self.rows.setdefault(source, self.random.choice(["", "(1, 3)"]))
            rule = f"FOREIGN KEY (target) REFERENCES {table} ON DELETE CASCADE ON UPDATE CASCADE"
        add, validate = (f"ALTER TABLE {source} {verb} CONSTRAINT {name}" for verb in ("ADD", "VALIDATE"))
        unchecked = f"{add} {rule} NOT VALID"
        return self.random.choice([[f"{add} {rule}"], [f"{add} {rule}"], [unchecked], [unchecked, validate]])

    def trigger(self, table: str) -> list[str]:
        if self.chance(0.5):
            name, event, body = "raise_v", "BEFORE UPDATE", "NEW.v := NEW.v + 2; RETURN NEW"
        else:
            name, event = "write_log", "AFTER UPDATE OR DELETE"
            body = "INSERT INTO log VALUES (OLD.id, NEW.id); RETURN NULL"
            self.define("CREATE TABLE log (old_id bigint, new_id bigint)")
            self.rows["log"] = ""
        self.define(f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {body}; END'")
        return [f"CREATE TRIGGER trigger_{next(self.serial)} {event} ON {table} FOR EACH ROW EXECUTE FUNCTION {name}()"]

    # Rows

    def write(self, table: str, key: int) -> list[str]:
        """Update, move, delete or replace the row with a key."""
        where, n = f"WHERE id = {key}{ANY_ORDER if table == 'parent' else ''}", self.random.randint(1, 9)
        away = self.random.choice([4, 5, 6, 8, 9])
        update, delete = f"UPDATE {table} SET v = v + {n} WHERE id = {key}", f"DELETE FROM {table} {where}"
        move = f"UPDATE {table} SET id = {away} {where}"
        insert = f"INSERT INTO {table} ({COLUMNS[table]}) VALUES ({key}, %d, {key * 10 + n - 1}){AGAIN}"
        same, other = (insert % (2 if table == "child" else second) for second in (key, away))
        back = f"UPDATE {table} SET id = {key} WHERE id = {away}{ANY_ORDER if table == 'parent' else ''}"
        replace = f"UPDATE {table} SET id = {key} WHERE id = {key % 3 + 1}{ANY_ORDER if table == 'parent' else ''}"
        return self.random.choice(
            [
                *([update], [update], [update], [move], [move], [delete]),
                *([delete, same], [delete, same], [delete, same, update], [update, delete, other]),
                *([move, other], [move, back], [delete, replace], [update, move]),
            ]
        )

    def row_lock(self, table: str, key: int) -> str:
        mode = self.random.choice(("UPDATE", *ROW_MODES))
        return f"SELECT {COLUMNS[table]} FROM {table} WHERE id = {key} FOR {mode}"

    def request(self, table: str, key: int, later: int) -> str:
        """A statement that needs the row `key`. Some reach the row `later` afterwards, with their first snapshot."""
        choice, select = self.random.choice, f"SELECT {COLUMNS[table]} FROM {table}"
        add, mode = f"UPDATE {table} SET v = v + 100", choice(("UPDATE", *ROW_MODES))
        cascades = ANY_ORDER if table == "parent" else ""
        # The row stays the same under the second condition if its key changes.
        row = choice([f"id = {key}", f"v / 10 = {key}", f"id = {key} AND v % 2 = 0"])
        many = ANY_ORDER if row.startswith("v") else ""
        upsert = f"VALUES ({key}, {2 if table == 'child' else 7}, 5) ON CONFLICT (id) DO UPDATE SET v = {table}.v + 100"
        choices = [
            self.row_lock(table, key),
            f"{select} WHERE {row} ORDER BY id FOR {mode}",
            f"{select} ORDER BY id FOR {mode}",
            f"{select} WHERE id >= {key} ORDER BY id LIMIT {choice([1, 2])} FOR {mode}",
            f"{add} WHERE {row} RETURNING id, v{many}",
            f"{add} WHERE {row} RETURNING id, v{many}",
            f"{add} WHERE id = {later} AND v > (SELECT 0 FROM {table} WHERE id = {key} FOR UPDATE) RETURNING id, v",
            f"UPDATE {table} SET id = id + 20 WHERE {row} RETURNING id, v{many or cascades}",
            f"DELETE FROM {table} WHERE {row} RETURNING id, v{many or cascades}",
            f"INSERT INTO {table} ({COLUMNS[table]}) {upsert} RETURNING id, v",
        ]
        if table == "parent":
            choices += [f"INSERT INTO child (id, parent, v) VALUES ({self.new_key() + 3}, {key}, 1)"] * 2
        return choice(choices)

    def statement(self) -> str:
        return self.random.choice([self.query, self.insert, self.change, self.change])(self.random.choice(self.tables))

    def key(self) -> int:
        """A key that probably exists."""
        return self.random.choice([1, 1, 1, 1, 1, 2, 2, 2, 3, 4])

    def new_key(self) -> int:
        return self.random.choice([1, 3, 4, 4, 4, 5, 5, 6, 7])

    def query(self, table: str) -> str:
        choice, select = self.random.choice, f"SELECT {COLUMNS[table]} FROM {table}"
        clause = f"FOR {choice(ROW_MODES)}{choice(['', '', '', ' NOWAIT', ' SKIP LOCKED'])}"
        one = f"{select} WHERE id = {self.key()} {clause}"
        return choice([select, one, one, f"{select} ORDER BY id {clause}", f"{select} ORDER BY id LIMIT 1 {clause}"])

    def insert(self, table: str) -> str:
        second = self.key() if table == "child" else self.new_key()
        update = f"DO UPDATE SET v = {table}.v + excluded.v"
        clauses = ["", "", " ON CONFLICT DO NOTHING", f" ON CONFLICT (id) {update}"]
        clauses.append(f" ON CONFLICT (id) {update} WHERE {table}.v < 15")
        if table != "child":
            clauses.append(f" ON CONFLICT (k) {update}")
        values = f"VALUES ({self.new_key()}, {second}, {self.random.randint(1, 9)})"
        return f"INSERT INTO {table} ({COLUMNS[table]}) {values}{self.random.choice(clauses)} RETURNING id, v"

    def change(self, table: str) -> str:
        where, add = f"WHERE id = {self.key()}", f"UPDATE {table} SET v = v + {self.random.randint(1, 9)}"
        cascades = ANY_ORDER if table == "parent" else ""
        second = f"parent = {self.key()}" if table == "child" else f"k = {self.new_key()}"
        return self.random.choice(
            [
                f"{add} {where}",
                f"{add} {where} RETURNING id, v",
                f"{add} {where} AND v % 2 = 0",
                f"{add} WHERE v < 25{ANY_ORDER}",
                f"UPDATE {table} SET {second} {where}",
                f"UPDATE {table} SET id = {self.new_key()} {where}{cascades}",
                f"DELETE FROM {table} {where}{cascades}",
                f"DELETE FROM {table} {where} RETURNING v{cascades}",
            ]
        )
