"""Records the dots of large commits after their rows have become visible, with other commits between the steps.

The commit only advances the vector. A later local commit may give a row a dot first, which then stays. That does not
apply to a row with a state, which builds on the former one. Any other use of the dots must wait for the
steps or take them, as during the installation of an exchange.
"""

from collections import deque
from collections.abc import Collection, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Final, cast

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.version_vectors import DotRun, Dots, KeyDots, covers
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.types.codec import unpack_tuples

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

STEP_DOTS: Final = 128


class LateDots:
    """The unrecorded dots of a database. All methods need the commit lock.

    Attributes:
        committers: the transactions that will take the steps. Without one, as in a replay, dots are recorded at once.
        runs: in commit order, each with the dots of its table and the vector before it.
        recorded: how many dots of the first run are done.
    """

    def __init__(self) -> None:
        self.committers: set[Transaction] = set()
        self.runs: deque[tuple[Dots, DotRun, dict[int, int]]] = deque()
        self.recorded = 0
        self._rest: Iterator[tuple[Key, Dot]] | None = None
        self._is_assigning = False

    def record(self, dots: Dots, made: KeyDots | DotRun) -> None:
        """Like `Dots.record`."""
        if not (isinstance(made, DotRun) and (self.committers or self.runs)):
            dots.record(made)
        elif used := self._used_counters(dots, made):
            self.runs.append((dots, made, dict(dots.vector)))
            dots.advance({made.origin: made.first + used - 1})

    def _used_counters(self, dots: Dots, run: DotRun) -> int:
        """The last deletions may get no dot, and the vector must end where a replay ends it."""
        assert isinstance(run.writes, SpilledWrites)
        for unused, key in enumerate(_last_deletions(run.writes)):
            if dots.get(key) or any(table is dots and earlier.writes.get(key) for table, earlier, _ in self.runs):
                return len(run.writes) - unused
        return run.writes.row_count

    def has_states_for(self, dots: Dots | None, writes: Writes) -> bool:
        """Whether new dots for these writes need row states that are not recorded yet. Large writes queue behind them."""
        return isinstance(writes, dict) and any(
            table is dots and run.states and cast(SpilledWrites, run.writes).held(writes) for table, run, _ in self.runs
        )

    def count(self, dots: Dots) -> int:
        """Return an upper bound for the unrecorded dots of a table."""
        return sum(len(run.writes) for table, run, _ in self.runs if table is dots)

    def progress_of(self, written: Collection[Writes]) -> tuple[int, int] | None:
        """Return the recorded and total dots of the first run that has one of these writes, or None."""
        for place, (_, run, _) in enumerate(self.runs):
            if any(run.writes is one for one in written):
                return 0 if place else min(self.recorded, len(run.writes)), len(run.writes)
        return None

    def step(self) -> int:
        """Record some dots. Return the cost in rows, or 0 if none were left. An interrupted run starts again."""
        if not self.runs:
            return 0
        dots, run, before = self.runs[0]
        rest, self._rest = self._rest or dots.listed(run), None
        if self._is_assigning:  # The last step was interrupted.
            dots.storage.repair()
        if made := dict(islice(rest, STEP_DOTS)):
            present = zip(made, dots.get_many(list(made)), strict=True)
            keys = [key for key, dot in present if dot is None or covers(before, dot)]
            self._is_assigning = True
            dots.assign(keys, [made[key] for key in keys])
            self._rest, self._is_assigning = rest, False
            self.recorded += len(made)
        else:
            self.runs.popleft()
            self.recorded = 0
        return len(made) or 1


def _last_deletions(writes: SpilledWrites) -> Iterator[Key]:
    """Yield the deleted keys in descending order."""
    stop = None
    while (batch := writes.deleted.read(stop=stop, reverse=True))[0]:
        stop = batch[0][-1]
        yield from map(unpack_tuples, batch[1])
