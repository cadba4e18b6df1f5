"""Random schedules at READ COMMITTED.

`generate` makes a schedule from a seed. Its outcome can depend on races and on the accepted differences, so it only
shows that no step fails with 40001 or XX000 or stays blocked. `decided` removes steps until the schedule has one right
outcome, which PostgreSQL provides:

1. At most one step waits at a time. This excludes deadlocks, and races between waiters that wake together.
2. While a statement that locks rows in an unspecified order waits, the others only end or begin transactions.
3. PostgreSQL gives the same results if each waiting step is instead sent when its wait ends. This excludes the
   differences of the kinds `identity` and `order`.
4. No step fails because its table has pending trigger events (55006), which is a limit of PostgreSQL.
"""

import itertools
from dataclasses import replace
from random import Random

from .cases import Case, Trace
from .runner import run
from .targets import Target

ANY_ORDER = " /* any order */"
CONTROL = ("BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE")
ROW_MODES = ("UPDATE", "NO KEY UPDATE", "SHARE", "KEY SHARE")
TABLE_MODES = (
    *("ACCESS SHARE", "ROW SHARE", "ROW EXCLUSIVE", "SHARE UPDATE EXCLUSIVE"),
    *("SHARE", "SHARE ROW EXCLUSIVE", "EXCLUSIVE", "ACCESS EXCLUSIVE"),
)
ACTIONS = ("NO ACTION", "RESTRICT", "CASCADE", "CASCADE", "SET NULL")
COLUMNS = {"item": "id, k, v", "parent": "id, k, v", "child": "id, parent, v"}


def generate(seed: int) -> Case:
    return _Generator(seed).case()


class _Generator:
    def __init__(self, seed: int) -> None:
        self.seed, self.random, self.serial = seed, Random(seed), itertools.count(1)
        # Few tables per schedule make conflicts likely.
        self.tables = self.random.choice([["item"], ["parent", "child"], ["parent", "child"], list(COLUMNS)])
        self.ddl_share = self.random.choice([0, 0, 0.15, 0.3, 0.4])

    def case(self) -> Case:
        random, setup = self.random, self.setup()
        scripts = {
            number: [sql for _ in range(random.randint(3, 4)) for sql in self.transaction()]
            for number in range(1, random.randint(2, 3) + 1)
        }
        steps = []
        while numbers := [number for number, script in scripts.items() if script]:
            # Transactions end late, so that others meet their locks.
            weights = [1 if scripts[number][0] in ("COMMIT", "ROLLBACK") else 4 for number in numbers]
            (number,) = random.choices(numbers, weights)
            steps.append((number, scripts[number].pop(0)))
        return Case(f"seed-{self.seed}", setup, steps, [f"SELECT * FROM {table}" for table in self.tables])

    def setup(self) -> list[str]:
        choice, statements = self.random.choice, []
        for table in self.tables:
            if table == "child":
                deferral = choice(["", "", " DEFERRABLE INITIALLY DEFERRED"])
                key = f"REFERENCES parent ON DELETE {choice(ACTIONS)} ON UPDATE {choice(ACTIONS)}{deferral}"
                statements.append(f"CREATE TABLE child (id int PRIMARY KEY, parent int {key}, v int)")
                statements.append("INSERT INTO child VALUES (1, 1, 10), (2, 1, 20), (3, 2, 30)")
            else:
                statements.append(f"CREATE TABLE {table} (id int PRIMARY KEY, k int UNIQUE, v int)")
                statements.append(f"INSERT INTO {table} VALUES (1, 1, 10), (2, 2, 20), (3, 3, 30)")
        return statements

    def transaction(self) -> list[str]:
        random = self.random
        if "item" in self.tables and random.random() < self.ddl_share / 2:
            return self.rebuild()
        if random.random() < 0.2:
            return [self.statement()]
        body = []
        for _ in range(random.randint(1, 4)):
            sql = self.table_lock() if random.random() < self.ddl_share / 3 else self.statement()
            if random.random() < 0.25:
                body += ["SAVEPOINT s", sql, random.choice(["ROLLBACK TO s", "ROLLBACK TO s", "RELEASE s"])]
            else:
                body.append(sql)
        return ["BEGIN", *body, "COMMIT" if random.random() < 0.85 else "ROLLBACK"]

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

    def table_lock(self) -> str:
        choice = self.random.choice
        return f"LOCK TABLE {choice(self.tables)} IN {choice(TABLE_MODES)} MODE{choice(['', '', ' NOWAIT'])}"

    def statement(self) -> str:
        table = self.random.choice(self.tables)
        if self.random.random() < self.ddl_share:
            return self.definition(table)
        return self.random.choice([self.query, self.insert, self.change, self.change])(table)

    def definition(self, table: str) -> str:
        n = next(self.serial)
        statements = [
            f"ALTER TABLE {table} ADD COLUMN x{n} int DEFAULT {n}",
            f"ALTER TABLE {table} ALTER v SET DEFAULT {n}",
            f"ALTER TABLE {table} ALTER v TYPE bigint USING v + 1",
            f"ALTER TABLE {table} ADD CONSTRAINT check_{n} CHECK (v >= 0)",
            f"CREATE INDEX index_{n} ON {table} (v)",
            "TRUNCATE parent, child" if table == "parent" else f"TRUNCATE {table}",
        ]
        if table == "child":
            statements.append(f"ALTER TABLE child ADD CONSTRAINT key_{n} FOREIGN KEY (parent) REFERENCES parent")
        return self.random.choice(statements)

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


def decided(postgresql: Target, case: Case) -> Case:
    """Return the case without the steps that break a rule of this module, and with PostgreSQL's trace."""
    while True:
        trace = run(postgresql, case)
        step = _first_open_step(case, trace) or _step_that_rechecks(postgresql, case, trace)
        if step is None:
            return replace(case, postgresql=trace)
        number, sql = case.steps[step - 1]
        replacement = [(number, "ROLLBACK")] if sql == "COMMIT" else []
        case = replace(case, steps=[*case.steps[: step - 1], *replacement, *case.steps[step:]])


def _first_open_step(case: Case, trace: Trace) -> int | None:
    """The first step that breaks rule 1, 2 or 4."""
    waiter = None
    for step in trace.sent:
        if trace.results[step - 1] == "ERROR 55006":
            return step
        if waiter is not None:
            ends_wait = trace.waits[waiter] == step
            results = trace.results[step - 1], trace.results[waiter - 1] if ends_wait else None
            if step in trace.waits or "ERROR 40P01" in results:
                return step
            if case.steps[waiter - 1][1].endswith(ANY_ORDER) and not case.steps[step - 1][1].startswith(CONTROL):
                return step
            if ends_wait:
                waiter = None
        elif step in trace.waits:
            waiter = step
    return waiter


def _step_that_rechecks(postgresql: Target, case: Case, trace: Trace) -> int | None:
    """A waiting step that breaks rule 3: the last one that is sent before the results diverge."""
    if not trace.waits:
        return None
    released = {end: step for step, end in trace.waits.items()}
    order = [step for sent in trace.sent if sent not in trace.waits for step in (sent, released.get(sent)) if step]
    serial = run(postgresql, replace(case, steps=[case.steps[step - 1] for step in order]))
    for position, step in enumerate(order, 1):
        if position in serial.waits or serial.results[position - 1] != trace.results[step - 1]:
            earlier = trace.sent[: trace.sent.index(step) + 1]
            return next((other for other in reversed(earlier) if other in trace.waits), step)
    return None if serial.check == trace.check else max(trace.waits)
