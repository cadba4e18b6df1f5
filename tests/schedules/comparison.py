"""Compares a decided schedule with PostgreSQL, and names the rules of the manual that explain a difference.

1. The first step that differs must match a rule. Otherwise the schedule fails.
2. Both servers then run the schedule again with a failure in the place of that step.

Only the `ROW_RULES` accept different rows from a step that succeeds on both servers at the same moment.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

from . import runner
from .cases import UNFINISHED, Case, Trace, side_by_side
from .deciding import ENDINGS, decided, failing
from .generator import AGAIN
from .targets import REPEATABLE_READ, Target

DDL = ("ALTER", "CREATE", "DROP", "TRUNCATE")
CHANGES = ("UPDATE", "DELETE", "INSERT")


@dataclass
class Difference:
    """A step whose result or wait differs from PostgreSQL's."""

    case: Case
    actual: Trace
    target: str
    step: int

    @property
    def sql(self) -> str:
        return self.case.steps[self.step - 1][1]

    @property
    def ours(self) -> str:
        return self.actual.results[self.step - 1]

    @property
    def theirs(self) -> str:
        return self.case.postgresql.results[self.step - 1]

    @property
    def only_we_wait(self) -> bool:
        """Whether exdbsql waits for this step, or longer than PostgreSQL."""
        return self.actual.waits.get(self.step, self.step) > self.end

    @property
    def only_they_wait(self) -> bool:
        """Whether PostgreSQL waits for this step, or longer than exdbsql."""
        return 0 < self.actual.waits.get(self.step, self.step) < self.end

    @property
    def is_overtaken(self) -> bool:
        """Whether another change of rows can commit between the ends of this step on the two servers."""
        first, last = sorted((self.end, self.actual.waits.get(self.step) or self.step))
        return any(sql.startswith(CHANGES) for sql in _committed(self.case, first, last, self.step))

    def beside_waiter(self, pattern: str) -> bool:
        """Whether an earlier step that matches a pattern still waits on PostgreSQL."""
        waits = self.case.postgresql.waits.items()
        return any(step < self.step < end and re.search(pattern, self.case.steps[step - 1][1]) for step, end in waits)

    def after(self, pattern: str) -> bool:
        """Whether another step that matches a pattern is sent before this one ends."""
        steps = enumerate(self.case.steps[: self.end], 1)
        return any(re.search(pattern, sql) for step, (_, sql) in steps if step != self.step)

    @property
    def start(self) -> int:
        """The first step of the transaction."""
        number = self.case.steps[self.step - 1][0]
        for step in range(self.step - 1, 0, -1):
            other, sql = self.case.steps[step - 1]
            if other == number and (sql.startswith("BEGIN") or sql in ENDINGS):
                return self.step if sql in ENDINGS else step
        return self.step

    @property
    def end(self) -> int:
        """The step with which this one finishes on PostgreSQL."""
        return self.case.postgresql.waits.get(self.step, self.step)

    @property
    def is_snapshot_conflict(self) -> bool:
        return self.ours == "ERROR 40001" and self.case.steps[self.start - 1][1] == REPEATABLE_READ

    def follows(self, *words: str) -> bool:
        """Whether another transaction has committed such a statement during this one."""
        return any(sql.startswith(words) for sql in _committed(self.case, self.start, self.end, self.step))


ERROR_RULES: dict[str, Callable[[Difference], bool]] = {
    "schema-changes.md: above READ COMMITTED, a write or a row lock after DDL fails with 40001": lambda d: (
        d.is_snapshot_conflict and d.follows(*DDL)
    ),
    "locks.md: above READ COMMITTED, ON CONFLICT fails with 40001 for a deleted row": lambda d: (
        d.is_snapshot_conflict and "ON CONFLICT" in d.sql and d.follows("DELETE", "UPDATE")
    ),
    "locks.md: above READ COMMITTED, a rewrite of a table that others have changed fails with 40001": lambda d: (
        d.is_snapshot_conflict and d.sql == "COMMIT" and d.after("DROP COLUMN") and d.follows(*CHANGES)
    ),
    "transactions.md: WHERE CURRENT OF fails with 0A000 after an UPDATE of the primary key": lambda d: (
        d.ours == "ERROR 0A000" and "CURRENT OF" in d.sql and d.after(" SET id ")
    ),
    "locks.md: FOR KEY SHARE NOWAIT fails where PostgreSQL waits": lambda d: (
        d.ours == "ERROR 55P03" and d.sql.endswith("KEY SHARE NOWAIT") and d.end > d.step
    ),
    "locks.md: a foreign key accepts a row that was inserted again during its wait": lambda d: (
        d.theirs == "ERROR 23503" and d.ours == "INSERT 0 1" and d.end > d.step and d.after("parent .*again|SET id ")
    ),
    "locks.md: a change waits before it checks its new row": lambda d: d.theirs == "ERROR 23514" and d.only_we_wait,
    "testing.md: PostgreSQL fails because of an outdated cache or pending trigger events": lambda d: (
        d.theirs in ("ERROR XX000", "ERROR 42804", "ERROR 55006") and d.after("^ALTER|^INSERT INTO child")
    ),
}
WAIT_RULES: dict[str, Callable[[Difference], bool]] = {
    "locks.md: in a cluster, a duplicate key can fail without waiting": lambda d: (
        d.target == "cluster" and d.ours == "ERROR 23505" and d.step not in d.actual.waits and d.only_they_wait
    ),
    "locks.md: a duplicate key waits for a change that has locked the row and then skipped it": lambda d: (
        d.theirs == "ERROR 23505" and d.only_we_wait and d.after(" SET id ")
    ),
    "locks.md: a new type of a key does not lock the referencing tables": lambda d: (
        d.only_they_wait
        and ("parent ALTER id TYPE" in d.sql or ("child" in d.sql and d.after("parent ALTER id TYPE")))
        and (d.ours == d.theirs or d.is_overtaken)
    ),
    "locks.md: a waiting ADD FOREIGN KEY already holds the referenced table": lambda d: (
        d.only_we_wait and d.beside_waiter("FOREIGN KEY") and (d.ours == d.theirs or d.is_overtaken)
    ),
    "locks.md: a subquery locks nothing if no row needs it": lambda d: (
        d.only_they_wait and d.ours == "UPDATE 0" and "FOR UPDATE)" in d.sql
    ),
}
ROW_RULES: dict[str, Callable[[Difference], bool]] = {
    "locks.md: SKIP LOCKED can get a row that a waiting statement is going to lock": lambda d: (
        d.sql.endswith("SKIP LOCKED")
        and d.beside_waiter(re.search(r" FROM \w+ ", d.sql)[0] + ".*FOR ")
        and "ERROR" not in d.ours + d.theirs
        and d.ours.count("[") >= d.theirs.count("[")
    ),
    "locks.md: FOR KEY SHARE can return another version of a row with the same unique values": lambda d: (
        (d.sql.endswith("FOR KEY SHARE") or (d.sql.startswith("FETCH") and d.after("^DECLARE .* FOR KEY SHARE")))
        and _without_last_column(d.ours) == _without_last_column(d.theirs)
        and d.ours != d.theirs
        and d.follows("UPDATE", "INSERT")
    ),
}


def _without_last_column(result: str) -> str:
    return re.sub(r",\w+\]", "]", result)


@dataclass
class Verdict:
    rules: list[str] = field(default_factory=list)
    """The rule for each explained difference."""
    failure: str | None = None
    """Both traces, if a difference has no explanation."""


def compare(
    target: Target, case: Case, postgresql: Callable[[], Target], timeout_s: float = runner.TIMEOUT_S
) -> Verdict:
    """Run a decided case. PostgreSQL is needed only after an explained difference."""
    verdict = Verdict()
    while (actual := runner.run(target, case, case.postgresql, timeout_s)) != case.postgresql:
        expected = case.postgresql
        steps = [step for step in range(1, len(case.steps) + 1) if actual.describe(step) != expected.describe(step)]
        # A step that waits has its effect when the wait ends.
        steps.sort(key=lambda step: (min(trace.waits.get(step) or step for trace in (expected, actual)), -step))
        if steps and (rule := _rule(first := Difference(case, actual, target.name, steps[0]))):
            verdict.rules.append(rule)
            changed = list(case.steps)
            changed[first.step - 1] = changed[first.step - 1][0], failing(first.sql)[0]
            case = decided(postgresql(), replace(case, steps=changed))
            continue
        verdict.failure = side_by_side(case, expected, actual, target.name)
        break
    return verdict


def _rule(difference: Difference) -> str | None:
    if difference.ours in ("ERROR XX000", UNFINISHED):
        return None
    rules = ERROR_RULES | WAIT_RULES | ROW_RULES
    return next((name for name, applies in rules.items() if applies(difference)), None)


def shortened(target: Target, case: Case, postgresql: Target, timeout_s: float) -> Case:
    """Remove the steps without which a failed case still fails."""
    for index in reversed(range(len(case.steps))):
        shorter = decided(postgresql, replace(case, steps=case.steps[:index] + case.steps[index + 1 :]))
        if len(shorter.steps) < len(case.steps) and compare(target, shorter, lambda: postgresql, timeout_s).failure:
            case = shorter
    return case


def coverage(case: Case) -> Counter[str]:
    """Count the steps, waits and cursors of a decided case, and what others have committed during them."""
    counts = Counter(steps=len(case.steps))
    spans = [("waits", step, end) for step, end in case.postgresql.waits.items()]
    for step, (_, sql) in enumerate(case.steps, 1):
        if sql.startswith("DECLARE"):
            uses = [use for use, (_, other) in enumerate(case.steps, 1) if sql.split()[1] in other.split()]
            spans.append(("cursors", step, case.postgresql.waits.get(uses[-1], uses[-1])))
    for kind, start, end in spans:
        committed = list(_committed(case, start, end, start))
        counts[kind] += 1
        counts[f"{kind} across an update or delete"] += any(sql.startswith(("UPDATE", "DELETE")) for sql in committed)
        counts[f"{kind} across a changed key"] += any(" SET id " in sql for sql in committed)
        counts[f"{kind} across a reinsert"] += any(sql.endswith(AGAIN) for sql in committed)
        counts[f"{kind} across DDL"] += any(sql.startswith(DDL) for sql in committed)
    return counts


def _committed(case: Case, start: int, end: int, own_step: int) -> Iterator[str]:
    """The effective statements that commit from step `start` to `end`, except on the connection of `own_step`."""
    transactions: dict[int, list[str]] = {}
    for step, ((number, sql), result) in enumerate(zip(case.steps[:end], case.postgresql.results, strict=False), 1):
        if number == case.steps[own_step - 1][0] or (re.match(r"ERROR|(UPDATE|DELETE) 0", result) and sql != "COMMIT"):
            continue
        if sql.startswith("BEGIN"):
            transactions[number] = []
        elif sql.startswith("ROLLBACK TO"):
            while transactions[number][-1] != f"SAVEPOINT {sql.split()[-1]}":
                transactions[number].pop()
        elif sql in ENDINGS:
            statements = transactions.pop(number)
            if result == "COMMIT" and case.postgresql.waits.get(step, step) >= start:
                yield from statements
        elif number in transactions:
            transactions[number].append(sql)
        elif case.postgresql.waits.get(step, step) >= start:
            yield sql
