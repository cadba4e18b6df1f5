"""The comparison must not count a missing, skipped or broken test as passed."""

from . import report
from .suite import Outcome

PASSED = Outcome("passed")


def test_only_tests_that_pass_on_postgresql_count():
    reference = dict.fromkeys(("m.A.ok", "m.A.skip", "m.A.lost", "m.B.one", "m.B.two"), PASSED)
    reference["m.A.broken"] = Outcome("failed")
    setup = Outcome("error", "42P01", 'relation "t" does not exist')
    actual = {"m.A.ok": PASSED, "m.A.broken": PASSED, "m.A.skip": Outcome("skipped"), "m.B": setup}
    text = report.render(report.compare(reference, actual))
    assert "| Total | 5 | 1 | 20.0% |" in text
    assert '2 x 42P01 relation "..." does not exist\n- m.B.one\n- m.B.two' in text
    assert "1 x not run; see the log\n- m.A.lost" in text


def test_the_target():
    passed = dict.fromkeys(map(str, range(60)), PASSED)
    refused = Outcome("error", "0A000")
    assert report.meets_target(passed | {"a": refused})
    assert not report.meets_target(passed | {"a": refused, "b": refused})
    assert not report.meets_target(passed | {"a": Outcome("error", "XX000")})
    assert not report.meets_target({})
