"""The division of the budget, with simulated tests and a simulated clock."""

from collections import Counter

import pytest

from .kinds import Kind
from .schedule import Run

START_S = 1


class Killed(BaseException):
    pass


class Machine:
    """Each kind is a list of durations. Its tests are named like a0, a1 and so on."""

    def __init__(self, folder, **durations):
        self.path = folder / "state.json"
        self.tests = {kind: {f"{kind}{at}": s for at, s in enumerate(each)} for kind, each in durations.items()}
        self.kinds = {name: Kind(name, name, ["all"]) for name in durations}
        self.outcomes, self.commands = {}, []
        self.now, self.killed_at = 0, float("inf")

    def launch(self, command, seconds, only, without):
        self.commands.append(command)
        kind, deadline = command.split()[0], self.now + seconds
        if not self.spend(kind, START_S, deadline):
            return
        if self.outcomes.get(kind) == "crashed":
            yield "crashed", "", "no such module"
            return
        yield "listed", "", list(self.tests[kind])
        for test, duration_s in self.tests[kind].items():
            if test not in without and only in ("", test):
                yield "started", test, ""
                if not self.spend(kind, duration_s, deadline):
                    return
                self.ended.append(test)
                yield self.outcomes.get(test, "passed"), test, f"about {test}"
                if self.outcomes.get(test) == "crashed":
                    return
        yield "finished", "", ""

    def spend(self, kind, seconds, deadline):
        before, self.now = self.now, min(self.now + seconds, deadline)
        self.spent_s[kind] += self.now - before
        if self.now > self.killed_at:
            raise Killed
        return before + seconds <= deadline

    def run(self, budget_s):
        """Returns the tests that have ended."""
        self.now, self.ended, self.spent_s = 0, [], Counter()
        run = Run(self.kinds.values(), self.path, budget_s, self.launch, lambda: self.now)
        run.run()
        self.status = run.report()
        assert self.now <= budget_s
        return self.ended

    def kill(self, budget_s, after_s):
        self.killed_at = after_s
        with pytest.raises(Killed):
            self.run(budget_s)
        self.killed_at = float("inf")
        return self.ended


def test_the_kinds_share_the_budget_and_continue_in_the_next_run(tmp_path, capsys):
    machine = Machine(tmp_path, a=[30] * 9, b=[40] * 9)
    assert machine.run(200) == ["a0", "a1", "a2", "b0", "b1"]
    assert machine.spent_s == {"a": 100, "b": 100}
    assert machine.run(200) == ["a3", "a4", "a5", "b2", "b3"]
    assert machine.status == 0
    assert "3 passed, 0 failed, 0 skipped in 100 s; 6 of 9 done in pass 1" in capsys.readouterr().out


@pytest.mark.parametrize("order", ["abc", "bac", "bca"])
def test_unused_time_goes_to_the_other_kinds(tmp_path, order):
    machine = Machine(tmp_path, **{name: [9] if name == "a" else [7] * 50 for name in order})
    machine.run(300)
    assert machine.spent_s["a"] == 10
    assert min(machine.spent_s["b"], machine.spent_s["c"]) >= 100
    assert machine.spent_s.total() == 300


def test_a_kind_without_its_prerequisites_is_skipped(tmp_path, capsys):
    machine = Machine(tmp_path, a=[1], b=[7] * 50)
    machine.kinds["a"] = Kind("a", "a", lacks=["javac", "root"])
    machine.run(200)
    assert (machine.spent_s, machine.status) == ({"b": 200}, 0)
    assert "skipped: needs javac, root" in capsys.readouterr().out


def test_a_small_budget_serves_the_kinds_in_rotation(tmp_path):
    machine = Machine(tmp_path, a=[15] * 9, b=[15] * 9, c=[15] * 9)
    assert [machine.run(40) for _ in range(3)] == [["a0", "b0"], ["c0", "a1"], ["b1", "c1"]]


def test_a_complete_list_begins_again_in_the_next_run(tmp_path):
    machine = Machine(tmp_path, a=[1, 1])
    assert machine.run(100) == machine.run(100) == ["a0", "a1"]


def test_a_random_kind_keeps_its_seed_until_its_list_is_complete(tmp_path):
    machine = Machine(tmp_path, a=[20] * 3)
    machine.kinds["a"] = Kind("a", "a --seed=SEED", ["all"])
    assert [machine.run(50), machine.run(50)] == [["a0", "a1"], ["a2", "a0"]]
    first, continued, second = machine.commands
    assert first == continued != second


def test_a_random_kind_that_can_run_nothing_gives_up_its_share(tmp_path, capsys):
    machine = Machine(tmp_path, a=[0])
    machine.kinds["a"], machine.outcomes["a0"] = Kind("a", "a --seed=SEED", ["all"]), "skipped"
    assert machine.run(100) == ["a0"]
    assert "skipped: about a0" in capsys.readouterr().out


def test_a_killed_run_loses_neither_progress_nor_failures(tmp_path, capsys):
    machine = Machine(tmp_path, a=[30] * 9, b=[40] * 9)
    machine.outcomes["a1"] = "failed"
    assert machine.kill(200, after_s=70) == ["a0", "a1"]
    capsys.readouterr()
    assert machine.run(200) == ["b0", "b1", "a2", "a3", "a4"]
    assert machine.status == 1
    assert "FAILED: a a1" in capsys.readouterr().out
    machine.run(200)
    assert machine.status == 0


def test_the_list_may_change_between_runs(tmp_path, capsys):
    machine = Machine(tmp_path, a=[10, 10, 500, 10], b=[500])
    machine.run(200)
    machine.tests["a"] = {"new": 1, "a1": 1, "a4": 1}
    del machine.kinds["b"]
    capsys.readouterr()
    assert machine.run(1000) == ["new", "a4"]
    assert capsys.readouterr().out.endswith("3 of 3 done in pass 1\n")


def test_long_tests_run_later_and_block_nothing(tmp_path):
    machine = Machine(tmp_path, a=[700, 450, 10], **{name: [30] * 100 for name in "bcd"})
    runs = []
    for _ in range(5):
        runs.append(machine.run(1000))
        assert set(machine.spent_s) == set("abcd")
    assert {test for ended in runs for test in ended if test[0] == "a"} == {"a0", "a1", "a2"}
    others = [test for ended in runs for test in ended if test[0] == "b"]
    assert others == [f"b{at}" for at in range(len(others))]


def test_a_test_beyond_the_budget_waits_for_a_larger_one(tmp_path, capsys):
    machine = Machine(tmp_path, a=[2000], b=[100] * 90)
    for _ in range(3):
        machine.run(1000)
    assert machine.spent_s["a"] <= 2 * START_S
    assert "over 800 s, left to a larger budget: a a0" in capsys.readouterr().out
    assert machine.run(5000).count("a0") == 1


@pytest.mark.parametrize("outcome", ["failed", "crashed"])
def test_the_list_goes_on_after_a_failure(tmp_path, capsys, outcome):
    machine = Machine(tmp_path, a=[1, 1, 1])
    machine.outcomes["a1"] = outcome
    assert (machine.run(100), machine.status) == (["a0", "a1", "a2"], 1)
    output = capsys.readouterr().out
    assert "about a1" in output
    assert output.endswith("3 of 3 done in pass 1\n    FAILED: a a1\n")


def test_a_kind_that_cannot_start_fails_once(tmp_path, capsys):
    machine = Machine(tmp_path, a=[1], b=[1])
    machine.outcomes["a"] = "crashed"
    assert (machine.run(100), machine.status, machine.commands) == (["b0"], 1, ["a all", "b all"])
    assert "no such module\nFAILED: a all" in capsys.readouterr().out


def test_a_damaged_state_is_named(tmp_path):
    machine = Machine(tmp_path)
    machine.path.write_text("{")
    with pytest.raises(SystemExit, match=r"cannot read .*state\.json"):
        machine.run(100)


def test_the_command_for_one_test_of_a_target():
    kind = Kind("a", "make test-a", options="-m soak")
    assert kind.command_for(1) == "PYTEST_ADDOPTS='-m soak' make test-a"
    assert kind.command_for(1, "tests/test_a.py::test_b[2]") == "PYTEST_ADDOPTS='-m soak -k test_b[2]' make test-a"
