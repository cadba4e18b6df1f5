"""Divides a budget of time between the kinds of soak tests.

1. The kinds take turns of equal length. Time that a kind does not need goes to the others.
2. A kind that completes its list begins again in the next run, or at once if it draws new seeds.
3. The end of a turn stops the running test, which comes first in the kind's next turn. It joins the queue of long tests
   instead if it was the first of its turn, or has used half of it.
4. A run begins with that queue, which gets half of the budget. It gets up to four fifths if its first test needs more.
"""

import time
from collections import Counter, defaultdict
from contextlib import closing

from .launching import launch
from .state import LongTest, Pass, State

SHORTEST_TURN_S = 20
"""pytest needs some seconds to start. If the budget is too small for all kinds, the next run begins with the others."""
LONG_SHARE, LARGEST_LONG_SHARE = 0.5, 0.8


class Run:
    def __init__(self, kinds, path, budget_s, launch=launch, clock=time.monotonic):
        self.kinds = {kind.name: kind for kind in kinds}
        self.path, self.budget_s, self.launch, self.clock = path, budget_s, launch, clock
        self.state = State.load(path)
        self.state.long = [one for one in self.state.long if one.kind in self.kinds]
        for name in self.kinds:
            self.state.passes.setdefault(name, Pass())
        self.counts = defaultdict(Counter)
        self.skip_reasons = defaultdict(set)
        self.spent_s = Counter()

    def run(self):
        end = self.clock() + self.budget_s
        self._run_long_tests()
        active = [self.kinds[name] for name in self.state.passes if name in self.kinds and not self.kinds[name].lacks]
        while active:
            for at, kind in enumerate(turns := list(active)):
                left_s = end - self.clock()
                if left_s < min(SHORTEST_TURN_S, self.budget_s) / 2:
                    return
                if not self._take_turn(kind, min(left_s, max(SHORTEST_TURN_S, left_s / (len(turns) - at)))):
                    active.remove(kind)

    def _run_long_tests(self):
        queue = [one for one in self.state.long if self._fits(one) and not self.kinds[one.kind].lacks]
        if not queue:
            return
        left_s = min(LARGEST_LONG_SHARE * self.budget_s, max(LONG_SHARE * self.budget_s, 2 * queue[0].had_s))
        end = self.clock() + left_s
        for one in queue:
            if left_s > one.had_s:
                print(f"{one.kind}: up to {left_s:.0f} s for {one.test}", flush=True)
                ending, _ = self._launch(self.kinds[one.kind], left_s, only=one.test)
                if ending == "finished":  # The test may no longer exist.
                    self._dequeue(one.kind, one.test)
                elif one in self.state.long:
                    one.had_s = left_s if ending == "stopped" else one.had_s
                    if one is queue[0]:
                        self.state.long.remove(one)
                        self.state.long.append(one)
                self.state.save(self.path)
            left_s = end - self.clock()

    def _fits(self, long_test):
        return long_test.had_s < LARGEST_LONG_SHARE * self.budget_s

    def _dequeue(self, kind, test):
        self.state.long = [one for one in self.state.long if (one.kind, one.test) != (kind, test)]

    def _take_turn(self, kind, seconds):
        """Returns whether the kind could use another turn."""
        print(f"{kind.name}: up to {seconds:.0f} s", flush=True)
        end = self.clock() + seconds
        self.state.passes[kind.name] = self.state.passes.pop(kind.name)
        self.state.save(self.path)
        before = self.counts[kind.name].total()
        while (left_s := end - self.clock()) > 0:
            if (current := self.state.passes[kind.name]).is_complete:
                current = self.state.passes[kind.name] = Pass(current.number + 1, total=current.total)
            was_fresh, passed = not current.done, self.counts[kind.name]["passed"]
            ending, stopped = self._launch(kind, left_s)
            current.is_complete = ending == "finished"
            if stopped:
                test, ran_s = stopped
                if ran_s >= seconds / 2 or self.counts[kind.name].total() == before:
                    self.state.long.append(LongTest(kind.name, test, ran_s))
            self.state.save(self.path)
            is_idle = was_fresh and self.counts[kind.name]["passed"] == passed
            if ending == "broken" or (current.is_complete and (is_idle or not kind.is_random)):
                return False
        return True

    def _launch(self, kind, seconds, only=""):
        """Run tests, and record their outcomes. Returns how pytest ended, and the stopped test with its duration.

        pytest has `finished`, was `stopped`, has `crashed`, or is `broken` and has started no test.
        """
        current = self.state.passes[kind.name]
        without = [] if only else current.done + [one.test for one in self.state.long if one.kind == kind.name]
        ending, running, has_started = "stopped", "", False
        began = started = self.clock()
        try:
            with closing(self.launch(kind.command_for(current.seed), seconds, only, without)) as events:
                for what, test, detail in events:
                    if what == "listed":
                        current.total, current.done = len(detail), sorted(set(current.done) & set(detail))
                    elif what == "started":
                        running, started, has_started = test, self.clock(), True
                    elif what == "finished":
                        ending = what
                    elif what == "crashed":
                        self._record(kind, running, "failed", detail)
                        ending, running = "crashed" if has_started else "broken", ""
                    else:
                        self._record(kind, test, what, detail)
                        running = ""
        finally:
            self.spent_s[kind.name] += self.clock() - began
        return ending, (running, began + seconds - started) if running else None

    def _record(self, kind, test, outcome, detail):
        current = self.state.passes[kind.name]
        self.counts[kind.name][outcome] += 1
        if outcome == "failed":
            command = kind.command_for(current.seed, test)
            self.state.failures.append((kind.name, command))
            print(detail, f"FAILED: {command}", sep="\n", flush=True)
        elif outcome == "skipped":
            self.skip_reasons[kind.name].add(detail)
        if test and test not in current.done:
            current.done.append(test)
            current.is_complete = False  # Otherwise the next turn would repeat a long test at once.
        self._dequeue(kind.name, test)
        self.state.save(self.path)

    def report(self):
        """Print the summary, with the failures of runs that were killed before theirs. Returns the exit code."""
        print()
        for kind in self.kinds.values():
            print(f"{kind.name:14}" + "\n    ".join(self._summary(kind)), flush=True)
        has_failed = any(name in self.kinds for name, _ in self.state.failures)
        self.state.failures.clear()
        self.state.save(self.path)
        return int(has_failed)

    def _summary(self, kind):
        current, counts = self.state.passes[kind.name], self.counts[kind.name]
        if kind.lacks:
            yield f"skipped: needs {', '.join(kind.lacks)}"
        else:
            outcomes = ", ".join(f"{counts[outcome]} {outcome}" for outcome in ("passed", "failed", "skipped"))
            work = f"{outcomes} in {self.spent_s[kind.name]:.0f} s" if kind.name in self.spent_s else "no turn"
            total = "?" if current.total is None else current.total
            yield f"{work}; {len(current.done)} of {total} done in pass {current.number}"
        yield from (f"skipped: {reason}" for reason in sorted(self.skip_reasons[kind.name]))
        for one in self.state.long:
            if one.kind == kind.name:
                waits_for = "the next runs" if self._fits(one) else "a larger budget"
                yield f"over {one.had_s:.0f} s, left to {waits_for}: {kind.command_for(current.seed, one.test)}"
        yield from (f"FAILED: {command}" for name, command in self.state.failures if name == kind.name)
