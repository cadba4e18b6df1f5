"""Runs builds ahead of the commit that needs them (R15).

The code that prepares a schema change obtains its rows and index entries from a `Builder`, and runs twice:

1. With an `OnlineBuilder`, outside the commit lock. The builds run in steps, and a `Builds` object keeps them.
2. With a `Completion`, under the commit lock. It finds each build by its source and *recipe*, and only catches up.

A recipe is any value that is equal only for builds with equal results. A build that is not found starts from nothing, so
the outcome never depends on an online build (R2).

The commit lock is acquired before the lock of a `Builds` object.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager, closing
from itertools import accumulate
from time import monotonic
from typing import Any, Final, cast

from exdbsql.engine.mvcc.builds.build import Build, Source
from exdbsql.engine.mvcc.builds.table_build import Conversion
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.entries_build import EntriesBuild
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import Error
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.threads.jobs import PROCESS_JOBS, Scheduler, Slice
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.preemption import give_way

BULK_CHANGE: Final = "bulk change"
"""The kind of the jobs of DDL and large commits. ``exdb_ddl_progress()`` lists them."""

MOST_ROUNDS: Final = 50
"""Catching up ends when a round takes less than a slice, or after so many, because writers may outrun the build."""


class AbandonedError(Exception):
    """An `OnlineBuilder` cannot continue, because its builds were claimed or discarded."""


@lazy_dataclass(eq=False)
class _Kept:
    """A build that a later builder can find. It is not intact after an error or an interrupt."""

    recipe: object
    build: Build
    subject: str
    is_intact: bool = True

    def begin_pass(self) -> None:
        self.is_intact = False
        self.build.begin_pass()
        self.is_intact = True

    def step(self) -> bool:
        self.is_intact = False
        has_stepped = self.build.step()
        self.is_intact = True
        return has_stepped

    @property
    def is_usable(self) -> bool:
        return self.is_intact and not self.build.is_lost


class Builds:
    """The builds of one schema change on one node.

    Attributes:
        is_closed: whether online builds must stop.
        is_busy: on a member, whether a thread has yet to finish or abandon the online build.
        is_behind: whether the online build waits for other work, or repeats its own. The entry would then be slow.
        is_awaited: on a member, whether the entry is being applied. The work then does not depend on its origin.
        key: on the origin, the name of the commit's online build, once that has begun.
        plan: what this node has announced under that name, for other nodes to fetch.
        ahead: on the origin, the chunks of computed values that the log has already, by table id.
        segment: in a standalone database, the segment of the write-ahead log that has them.
        keep_alive: on the origin, keeps the other nodes from discarding their builds during a long wait.
        on_close: what `close` calls.
        job: paces the work and has its progress. On the origin, it ends with each statement.
        elapsed_s: how long this node has taken to prepare and to send rows, without `site_waits_s`.
        site_waits_s: how long it has waited for sites while it sent rows.
    """

    def __init__(self, jobs: Scheduler = PROCESS_JOBS) -> None:
        self.lock = new_lock()
        self._handover = new_lock()
        self.is_closed = self.is_busy = self.is_behind = self.is_awaited = False
        self.key = self.plan = b""
        self.ahead: Mapping[int, list[bytes]] = {}
        self.segment = -1
        self.keep_alive: Callable[[], None] = lambda: None
        self.on_close: list[Callable[[], object]] = []
        self.kept: list[_Kept] = []
        self.job = jobs.job(BULK_CHANGE)
        self.elapsed_s = self.site_waits_s = 0.0

    def find(self, recipe: object, fresh: Build) -> _Kept | None:
        """Return a usable build of a recipe that can stand for `fresh`, or None. Its source must not change meanwhile."""
        for kept in self.kept:
            is_alike = kept.build.source is fresh.source and type(kept.build) is type(fresh)
            if is_alike and kept.is_usable and kept.recipe == recipe and kept.build.continues_as(fresh):
                return kept
        return None

    def take(self) -> list[_Kept]:
        """Remove and return all builds. Only one caller gets them."""
        with self._handover:
            taken, self.kept = self.kept, []
        return taken

    def close(self) -> None:
        """Stop the builds and release them. This does not wait for a running step."""
        self.is_closed = True
        self.job.end()
        for kept in self.take():
            kept.build.close()
        while self.on_close:
            self.on_close.pop()()


class Builder:
    """Builds at once, from sources that cannot change meanwhile. `reported` receives the progress.

    Attributes:
        built: the build of each index that it has filled.
        sources: the build of each table that it has filled.
    """

    is_final = True
    """Whether its results are those of the current rows."""

    def __init__(self, reported: Builds | None = None) -> None:
        self._reported = reported
        self.built: dict[Index, Build] = {}
        self.sources: dict[StoredTable, Source] = {}

    def fill_table(self, store: StoredTable, source: Source, conversion: Conversion, recipe: object) -> None:
        """Give a new table the converted rows of `source`, and its primary index.

        Raises:
            Error: that of the conversion.
        """
        subject = f"rewriting table {store.name}"

        def make() -> Build:
            if isinstance(source, StoredTable):
                store.place_beside(source.storage)
            return store.storage.build_rows(source, conversion)

        build = self._finished(make, recipe, subject)
        self.sources[store] = cast(Source, build)
        build.hand_over(store)
        if store.primary is not None and not store.is_on_disk:
            self.fill_index(store.primary, store.primary.split, conversion.duplicate, may_fail=False)

    def fill_index(
        self, index: Index, recipe: object, duplicate: Callable[[Any], Error] | None, *, may_fail: bool
    ) -> None:
        """Give a new index the entries for the rows of its table. See `EntriesBuild` for the arguments.

        Raises:
            Error: a duplicate, or the error of an expression.
        """
        source: Source = self.sources.get(index.store, index.store)
        recipe, subject = (index.is_primary, recipe), f"building index {index.name}"
        build = self._finished(
            lambda: index.store.storage.build_index(index, source, duplicate, may_fail), recipe, subject
        )
        self.built[index] = build
        build.hand_over(index)
        if self.is_final and cast(EntriesBuild, build).has_conflicts:  # The index of an online build may never commit.
            cast(ComputedIndex, index).warn_of_conflicts()

    def _finished(self, make: Callable[[], Build], recipe: object, subject: str) -> Build:
        """Return the finished result of `make`, or an equivalent build. `make` runs while no table can move."""
        fresh = make()
        fresh.begin_pass(follows=False)
        while fresh.step():
            if self._reported is not None:
                self._reported.job.report(subject, fresh.done, fresh.total)
        return fresh


class Completion(Builder):
    """Claims the builds of an `OnlineBuilder`, which may still be running.

    The caller holds the commit lock, and calls `close` afterwards.
    """

    def __init__(self, builds: Builds) -> None:
        super().__init__()
        self._builds = Builds()
        self._builds.kept = builds.take()  # first, because a builder that sees `is_closed` releases what is left
        builds.is_closed = True
        with builds.lock:  # waits for a running step
            pass

    def close(self) -> None:
        """Release the builds that were not needed."""
        self._builds.close()

    def _finished(self, make: Callable[[], Build], recipe: object, subject: str) -> Build:
        kept = self._builds.find(recipe, make())
        if kept is not None:
            self._builds.kept.remove(kept)  # its result gets one owner
            with closing(kept.build) as build:
                if _finish_earlier_pass(build):
                    build.begin_pass()
                    while build.step():
                        pass
                    return build
        return super()._finished(make, recipe, subject)


def _finish_earlier_pass(build: Build) -> bool:
    """Return False if the pass fails. Its rows are outdated, so its error says nothing about the current ones."""
    try:
        while build.step():
            pass
    except Error:
        return False
    return True


class OnlineBuilder(Builder):
    """Builds beside other commits. The caller holds no lock, and must not publish the tables and indexes that it gets.

    Its methods raise AbandonedError once `builds` is closed.

    Args:
        builds: keeps the work, and may have some from earlier builders.
        commit_lock: of the database.
        between_steps: called after each step.

    Attributes:
        follow_others: lets work other than builds catch up, and repeats lost builds.
        awaited_work: returns the progress of other work that should end before the entry, or None.
    """

    is_final = False

    def __init__(
        self,
        builds: Builds,
        commit_lock: AbstractContextManager[Any],
        between_steps: Callable[[], None] = lambda: None,
    ) -> None:
        super().__init__()
        self.builds, self._commit_lock, self._between_steps = builds, commit_lock, between_steps
        self._stepped_at = monotonic()
        self._used: list[_Kept] = []
        self.follow_others: Callable[[OnlineBuilder], None] = lambda _: None
        self.awaited_work: Callable[[], tuple[str, int, int] | None] = lambda: None

    @in_own_context
    def run(self, subject: str, total: int, steps: Iterable[int]) -> None:
        """Take the steps of work other than a build. Each yields its number of rows."""
        for done in accumulate(steps):
            self.end_step(subject, done, total)

    def end_step(self, subject: str, done: int, total: int) -> None:
        """Report the progress of such work, and let the scheduler pause it."""
        self._check_open()
        self._after_step(subject, min(done, total), total, True)

    def _after_step(self, subject: str, done: int, total: int, pauses: bool) -> None:
        """Only a first pass pauses. Later ones must outrun the writers."""
        self.builds.job.report(subject, done, total)
        now = monotonic()
        self.builds.elapsed_s += now - self._stepped_at
        self._stepped_at = now
        give_way()
        self._between_steps()
        if pauses:
            self.builds.job.pause()

    def catch_up(self) -> None:
        """Apply the latest changes to the builds that it has used, until few are left. Update `is_behind`."""
        builds, was_waiting = self.builds, self._is_waiting()
        for _ in range(MOST_ROUNDS):
            round_slice = Slice()
            for kept in self._used:
                self._run_pass(kept)
            self.follow_others(self)
            if not round_slice.is_used:
                break
        builds.is_behind = self._is_waiting() or was_waiting  # Work that has just ended needs another call.

    def _is_waiting(self) -> bool:
        if (progress := self.awaited_work()) is not None:
            self.builds.is_behind = True
            self.builds.job.report(*progress)
        return progress is not None

    def forget_lost_builds(self) -> bool:
        """Return whether a bulk change or a move of a table has outdated any builds. The caller then repeats them."""
        usable = [kept for kept in self._used if not kept.build.is_lost]
        has_lost, self._used = len(usable) < len(self._used), usable
        self.builds.is_behind |= has_lost
        return has_lost

    def _finished(self, make: Callable[[], Build], recipe: object, subject: str) -> Build:
        while True:
            self._run_pass(kept := self._begun(make, recipe, subject))
            if not kept.build.is_lost:  # Otherwise it may not have checked any row.
                self._used.append(kept)
                return kept.build

    def _begun(self, make: Callable[[], Build], recipe: object, subject: str) -> _Kept:
        builds = self.builds
        with self._commit_lock, builds.lock:
            self._check_open()
            kept = builds.find(recipe, fresh := make())
            if kept is None:
                kept = _Kept(recipe, fresh, subject)
                kept.build.begin_pass()
                builds.kept = [*(other for other in builds.kept if other.is_usable), kept]
        return kept

    @in_own_context
    def _run_pass(self, kept: _Kept) -> None:
        builds = self.builds
        with self._commit_lock, builds.lock:
            self._check_open()
            if not kept.is_usable:
                return
            if kept.build.steps is None:
                kept.begin_pass()
        while True:
            with builds.lock:
                self._check_open()
                if kept.build.is_lost or not kept.step():
                    return
            self._after_step(kept.subject, kept.build.done, kept.build.total, kept not in self._used)

    def _check_open(self) -> None:
        if self.builds.is_closed:
            raise AbandonedError
