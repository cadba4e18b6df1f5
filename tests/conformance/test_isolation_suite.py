"""The comparison of isolationtester's outputs ignores the wording of errors and nothing else."""

from argparse import Namespace

import pytest

from .isolation_suite import check, judge

OUTPUT = """\
step s2: UPDATE t SET v = 1; <waiting ...>
step s2: <... completed>
ERROR:  deadlock detected
step read: SELECT v FROM t;
v
-
1
(1 row)
"""


@pytest.mark.parametrize(
    ("old", "new", "status", "sqlstate"),
    [
        ("deadlock detected", "another text\nDETAIL:  more", "passed", ""),
        ("step read", "s2: WARNING:  the transaction was rolled back, because a statement\nstep read", "passed", ""),
        (" <waiting ...>", "", "failed", ""),
        ("ERROR:  deadlock detected\n", "", "failed", ""),
        ("\n1\n", "\n2\n", "failed", ""),
        ("(1 row)", "timed out after 1 s", "error", ""),
        ("v\n-\n1\n(1 row)", "ERROR:  that is not supported", "error", ""),
        ("deadlock detected", "internal error in exdbsql: KeyError", "error", "XX000"),
    ],
)
def test_a_changed_output(old, new, status, sqlstate):
    outcome = judge(OUTPUT, OUTPUT.replace(old, new))
    assert (outcome.status, outcome.sqlstate) == (status, sqlstate)


def test_without_specs_the_suite_is_skipped_and_says_so(capsys):
    assert check(Namespace(specs=None, suite=None))
    assert "SKIPPED. Set EXDBSQL_ISOLATION_SPECS" in capsys.readouterr().out
    assert not check(Namespace(specs=None, suite="isolation"))
